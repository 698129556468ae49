"""A store with 30 days of one write every 100 ms, in the layout that compaction leaves: its age must cost nothing."""

import re
import time
from datetime import UTC, datetime
from pathlib import Path

from harness import Case, command, wait_for
from mocks import Bucket

STORE = "s3://bucket/prefix"
HOUR, DAY = 3_600_000, 86_400_000
WRITE = command("INCR", "n")
TABLE = list(range(256))
for _ in range(8):
    TABLE = [value >> 1 ^ 0x82F63B78 * (value & 1) for value in TABLE]


def crc32c(data):
    value = 0xFFFFFFFF
    for byte in data:
        value = TABLE[(value ^ byte) & 0xFF] ^ value >> 8
    return value ^ 0xFFFFFFFF


def windows(start):
    """The segments of a day just before its next snapshot, when the most are not yet merged."""
    time = start
    for length, count in ((HOUR, 23), (300_000, 11), (10_000, 28), (500, 40)):
        for _ in range(count):
            yield time, time + length
            time += length


class Month(Case):
    def test_resuming_and_restoring_cost_the_same_after_a_month(self):
        bucket, server = self.use(Bucket()), self.server()
        self.backup("run", STORE, server.address, "--once")
        snapshot, description = (
            next(bucket.objects[name] for name in bucket.objects if name.endswith(end)) for end in ("/snapshot.rdb", "/backup")
        )
        bucket.objects.clear()
        now, offset = int(time.time() * 1000), 0
        for age in range(30, 0, -1):
            start = now - age * DAY + 600_000 * (age > 1)
            name = datetime.fromtimestamp(start / 1000, UTC).strftime("prefix/%Y%m%dT%H%M%S.%f")[:-3] + "Z"
            bucket.objects[f"{name}/snapshot.rdb"] = snapshot
            bucket.objects[f"{name}/backup"] = re.sub(
                rb"offset \d+\ntime \d+", b"offset %d\ntime %d" % (offset, start), description
            )
            for first, end in windows(start):
                times, contents = range(first + 100, end + 1, 100), b"never read"
                if age == 1:
                    contents = b"#LOG:%d\r\n" % offset + b"".join(b"#AT:%d %d\r\n%s" % (at, len(WRITE), WRITE) for at in times)
                    contents += b"#CRC:%08x\r\n" % crc32c(contents)
                bucket.objects[f"{name}/log-{offset:020}-{offset + len(times) * len(WRITE):020}-{end}.aof"] = contents
                offset += len(times) * len(WRITE)

        bucket.latency, started = 0.03, time.monotonic()
        bucket.requests.clear()
        self.assertEqual(self.restored(STORE)("GET", "n"), str(DAY // 100))
        print(f"a day of log at 30 ms per request: {time.monotonic() - started:.1f} s, {len(bucket.requests)} requests")
        self.assertLess(len(bucket.requests), 150)

        bucket.requests.clear()
        process = self.run_backup(STORE, server, "--every", "2d")
        wait_for("a connection", lambda: "connected_slaves:1" in server("INFO", "replication"))
        requests = len(bucket.requests)
        peak_mb = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) // 1024
        print(f"resuming: {requests} requests, {peak_mb} MB")
        self.assertLessEqual(requests, 20)
        self.assertLessEqual(peak_mb, 50)
