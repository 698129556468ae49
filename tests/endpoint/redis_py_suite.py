"""Runs the standalone tests of redis-py, in its source directory, against the server on port 6379.

Usage: redis_py_suite.py STAGE PROTOCOL DIRECTORY. The stages exchange their results in DIRECTORY:

    endpoint   runs all tests
    baseline   runs the failed tests again, on a single server
    compare    counts the failures that only the endpoint has, and fails unless each is of a kind that the manual lists
"""

import json
import re
import sys
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest

MARKERS = "not (onlycluster or ssl or cp_integration or multidb_integration)"
# These need other deployments or cloud services, or use only mocks.
IGNORED = [
    "test_cluster*", "test_sentinel*", "test_ssl.py", "test_scenario", "test_multidb", "maint_notifications",
    "test_credentials.py", "test_auth", "test_http*", "test_observability",
]  # fmt: skip
# A run with fewer passed tests has skipped too many, for example because it took the endpoint for a cluster.
PASSED_MIN = 5000
# The kinds in docs/reference/endpoint.md, each with a pattern for "TEST: EXCEPTION".
KINDS = {
    # redis-py raises a TypeError when a transaction with an empty MGET is discarded.
    "keys in several slots": r"must hash to the same slot|test_transaction_with_empty_error_command\S* TypeError",
    "administrative command": r"is not available on the endpoint",
    "SORT with a pattern": r"option of SORT denied",
    "command in a transaction": r"cannot be in a transaction|multi sharded command inside a multi",
    "search scores and order": r"test_search.py::\w+::test_(\w+_default_scorer|aggregations_groupby|text_params"
    r"|hybrid_search_query_with_(combine|load_and_apply|scorer|vsim_knn))(\[\w+\])?: AssertionError",
    "statistics of one node": r"AssertionError.* = tracked_key_count",
}


class Recorder:
    """A pytest plugin that appends the outcome of each test to a file."""

    def __init__(self, path: Path) -> None:
        self.file = path.open("w", buffering=1)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Records a test, and also its setup and teardown unless they pass."""
        report = yield
        if call.when == "call" or not report.passed:
            error = call.excinfo.exconly() if call.excinfo else ""
            print(json.dumps([report.nodeid, report.outcome, error]), file=self.file)
        return report


def run(tests: list[str], protocol: str, results: Path) -> None:
    """Runs pytest, and exits if it does not complete."""
    options = ["-m", MARKERS, f"--protocol={protocol}", "--redis-mod-url=redis://localhost:6379", "--timeout=60", "--tb=native"]
    options += [f"--ignore-glob=*/{pattern}" for pattern in IGNORED]
    # This test searches a random graph, and so fails at random.
    options += ["-k", "not test_vsim_with_filter"]
    status = pytest.main(options + tests, plugins=[Recorder(results)])
    if status not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
        sys.exit(status)


def read(results: Path, outcome: str) -> dict[str, str]:
    """Returns the tests with an outcome, each with its first exception."""
    records = map(json.loads, reversed(results.read_text().splitlines()))
    return {test: error for test, found, error in records if found == outcome}


def compare(endpoint: Path, baseline: Path) -> None:
    """Prints the counts, and exits if a failure is of no listed kind."""
    failed, failed_on_baseline = read(endpoint, "failed"), read(baseline, "failed")
    passed = read(endpoint, "passed").keys() - failed.keys()
    counts = Counter({"passed": len(passed), "skipped": len(read(endpoint, "skipped"))})
    for test, error in failed.items():
        line = f"{test}: {error}"
        kind = next((kind for kind, pattern in KINDS.items() if re.search(pattern, line, re.DOTALL)), "unlisted")
        kind = "also fails on a single server" if test in failed_on_baseline else kind
        counts[kind] += 1
        if kind == "unlisted":
            print(f"  {line}")
    for kind, count in counts.most_common():
        print(f"  {count:5} {kind}")
    if counts["unlisted"] or counts["passed"] < PASSED_MIN:
        sys.exit(f"Expected no unlisted failure, and at least {PASSED_MIN} passed tests")


def main(stage: str, protocol: str, directory: str) -> None:
    """Runs one stage."""
    endpoint, baseline = Path(directory, "endpoint.jsonl"), Path(directory, "baseline.jsonl")
    if stage == "endpoint":
        run(["tests"], protocol, endpoint)
    elif stage == "baseline":
        run(list(reversed(read(endpoint, "failed"))), protocol, baseline)
    else:
        compare(endpoint, baseline)


if __name__ == "__main__":
    main(*sys.argv[1:])
