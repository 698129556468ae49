"""The datasets and the baselines of `cargo xtask bench --search`.

Usage: baselines.py ACTION DIRECTORY COUNT ROUNDS

`glosses` and `embeddings` write a dataset of COUNT documents to DIRECTORY. `tantivy-build` and `usearch-build` index that
dataset, and `tantivy` and `usearch` query the saved index. They print lines with a name and a number. Times are CPU time
in microseconds.
"""

import random
import re
import sys
import time
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from pathlib import Path

import numpy as np
import tantivy
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from safetensors.numpy import load_file
from tokenizers import Tokenizer
from usearch.index import Index

WORDNET = Path("/usr/share/wordnet")
MODEL = "sentence-transformers/all-MiniLM-L6-v2"
DIMENSIONS = 384
QUERIES = 200
NEIGHBORS = 10
RECALL = 0.99
EF_MAX = 5000
# The minimum CPU time of a round of queries.
ROUND_SECONDS = 0.2
# The frequency ranks of the query words.
WORD_RANKS = slice(100, 1100, 5)
# The frequency ranks of the query phrases.
PHRASE_RANKS = slice(0, 1000, 5)
# Redis's default stop words of 3 or more characters, which queries omit because only tantivy indexes them.
STOP_WORDS = re.compile("and|are|but|for|into|not|such|that|the|their|then|there|these|they|this|was|will|with")
# The number of most frequent categories that queries filter by.
TAGS = 10
KINDS = ("word", "phrase", "range", "tag")
# Large enough for a single segment of 1 million documents.
WRITER_BYTES = 1_000_000_000

Vectors = NDArray[np.float32]


def synsets() -> list[list[str]]:
    """Returns the words, gloss, category and number of pointers of each synset, in a fixed random order."""
    rows = []
    for part in ("adj", "adv", "noun", "verb"):
        for line in (WORDNET / f"data.{part}").read_text(encoding="utf-8").splitlines():
            if not line.startswith(" "):
                head, gloss = line.split(" | ", 1)
                fields = head.split()
                end = 4 + 2 * int(fields[3], 16)
                words = " ".join(fields[4:end:2]).replace("_", " ")
                rows.append([words, gloss.strip(), f"{part}{fields[1]}", str(int(fields[end]))])
    random.Random(1).shuffle(rows)
    return rows


def derive(rows: list[list[str]], number: int) -> list[str]:
    """Returns a synset, or after the last one a combination of two: half of each gloss, so that lengths stay the same."""
    lap, index = divmod(number, len(rows))
    if lap == 0:
        return rows[index]
    first, second = rows[index], rows[(index + lap * 7919) % len(rows)]
    head, tail = first[1].split(), second[1].split()
    return [first[0], " ".join(head[: len(head) // 2] + tail[len(tail) // 2 :]), first[2], second[3]]


def text_queries(rows: list[list[str]]) -> dict[str, list[tuple[str, str]]]:
    """Returns the queries of each kind, in the syntax of Redoubt and in that of tantivy."""
    frequencies = Counter(word for row in rows for word in re.findall("[a-z]{3,}", row[1].lower()))
    terms = {word for word in frequencies if not STOP_WORDS.fullmatch(word)}
    words = [word for word, _ in frequencies.most_common() if word in terms][WORD_RANKS]
    pairs = Counter(pair for row in rows for pair in pairwise(row[1].split()) if terms.issuperset(pair))
    phrases = [f'"{first} {second}"' for (first, second), _ in pairs.most_common()[PHRASE_RANKS]]
    tags = [tag for tag, _ in Counter(row[2] for row in rows).most_common(TAGS)]
    tagged = [(word, tags[number % TAGS]) for number, word in enumerate(words)]
    return {
        "word": [(word, word) for word in words],
        "phrase": [(phrase, phrase) for phrase in phrases],
        "range": [(f"{word} @pointers:[3 10]", f"+{word} +pointers:[3 TO 10]") for word in words],
        "tag": [(f"{word} @category:{{{tag}}}", f"+{word} +category:{tag}") for word, tag in tagged],
    }


def read_rows(path: Path) -> list[list[str]]:
    """Reads a file of `write_glosses`."""
    return [line.split("\t") for line in path.read_text(encoding="utf-8").splitlines()]


def write_glosses(directory: Path, count: int) -> None:
    """Writes the documents and the queries."""
    rows = synsets()
    documents = ("\t".join(derive(rows, number)) for number in range(count))
    (directory / "glosses.tsv").write_text("\n".join(documents), encoding="utf-8")
    for kind, queries in text_queries(rows[:count]).items():
        (directory / f"{kind}.tsv").write_text("\n".join(map("\t".join, queries)), encoding="utf-8")


def write_embeddings(directory: Path, count: int) -> None:
    """Writes the unit vectors of documents and of queries, and the exact nearest neighbors of each query."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding = None
    tokens = load_file(hf_hub_download(MODEL, "model.safetensors"))["embeddings.word_embeddings.weight"]
    glosses = list(dict.fromkeys(row[1] for row in synsets()))[: count + QUERIES]
    encoded = tokenizer.compile().encode_batch(glosses, add_special_tokens=False)
    means = np.array([tokens[one.ids].mean(axis=0) for one in encoded], dtype="<f4")
    means /= np.linalg.norm(means, axis=1, keepdims=True)
    documents, queries = means[:-QUERIES], means[-QUERIES:]
    documents.tofile(directory / "vectors.f32")
    queries.tofile(directory / "queries.f32")
    nearest = np.argpartition(-queries @ documents.T, NEIGHBORS)[:, :NEIGHBORS]
    np.savetxt(directory / "nearest.txt", nearest, fmt="%d")


def cpu_us(action: Callable[[], object], operations: int, rounds: int) -> float:
    """Returns the lower quartile of the CPU time per operation. Each round runs `action` at least once."""
    samples = []
    for _ in range(rounds):
        start, runs = time.process_time(), 0
        while time.process_time() - start < ROUND_SECONDS:
            action()
            runs += 1
        samples.append((time.process_time() - start) * 1e6 / (operations * runs))
    return sorted(samples)[rounds // 4]


def build_tantivy(directory: Path) -> dict[str, float]:
    """Measures indexing, with one indexing thread and without stored contents."""
    builder = tantivy.SchemaBuilder()
    builder.add_text_field("words", tokenizer_name="en_stem")
    builder.add_text_field("gloss", tokenizer_name="en_stem")
    builder.add_text_field("category", fast=True, tokenizer_name="raw", index_option="basic")
    builder.add_integer_field("pointers", indexed=True, fast=True)
    documents = [
        tantivy.Document(words=row[0], gloss=row[1], category=row[2], pointers=int(row[3]))
        for row in read_rows(directory / "glosses.tsv")
    ]
    path = directory / "tantivy"
    path.mkdir()
    start = time.process_time()
    writer = tantivy.Index(builder.build(), str(path)).writer(WRITER_BYTES, num_threads=1)
    for document in documents:
        writer.add_document(document)
    writer.commit()
    writer.wait_merging_threads()
    return {
        "index": (time.process_time() - start) * 1e6 / len(documents),
        "bytes": sum(file.stat().st_size for file in path.iterdir()) / len(documents),
    }


def measure_tantivy(directory: Path, rounds: int) -> dict[str, float]:
    """Measures queries with and without a count of the matches, sorting and grouping."""
    index = tantivy.Index.open(str(directory / "tantivy"))
    searcher, everything = index.searcher(), tantivy.Query.all_query()
    groups = {"groups": {"terms": {"field": "category", "size": 100}, "aggs": {"mean": {"avg": {"field": "pointers"}}}}}

    def search(queries: list[str], count: bool) -> list[tantivy.SearchResult]:
        return [searcher.search(index.parse_query(query, ["words", "gloss"]), 10, count) for query in queries]

    results = {
        "sort": cpu_us(partial(searcher.search, everything, 10, count=False, order_by_field="pointers"), 1, rounds),
        "group": cpu_us(partial(searcher.aggregate, everything, groups), 1, rounds),
    }
    for kind in KINDS:
        queries = [row[1] for row in read_rows(directory / f"{kind}.tsv")]
        matches = sum(result.count for result in search(queries, count=True))  # type: ignore[attr-defined]
        results[f"{kind}-matches"] = matches / len(queries)
        results[f"{kind}-counted"] = cpu_us(partial(search, queries, count=True), len(queries), rounds)
        results[f"{kind}-uncounted"] = cpu_us(partial(search, queries, count=False), len(queries), rounds)
    return results


def read_vectors(path: Path) -> Vectors:
    """Reads a file of `write_embeddings`."""
    return np.fromfile(path, dtype="<f4").reshape(-1, DIMENSIONS)


def empty_graph() -> Index:
    """Returns an index with Redis's default graph parameters."""
    return Index(ndim=DIMENSIONS, metric="ip", dtype="f32", connectivity=16, expansion_add=200)


def build_usearch(directory: Path) -> dict[str, float]:
    """Measures inserts with one thread."""
    vectors, index = read_vectors(directory / "vectors.f32"), empty_graph()
    start = time.process_time()
    index.add(np.arange(len(vectors)), vectors, threads=1)
    insert_us = (time.process_time() - start) * 1e6 / len(vectors)
    index.save(directory / "usearch")
    return {"insert": insert_us}


def measure_usearch(directory: Path, rounds: int) -> dict[str, float]:
    """Measures queries at the lowest `ef` that reaches the recall."""
    queries, index = read_vectors(directory / "queries.f32"), empty_graph()
    nearest = np.loadtxt(directory / "nearest.txt", dtype=np.uint64)
    index.load(directory / "usearch")

    def recall_at(ef: int) -> float:
        index.expansion_search = ef  # type: ignore[misc]
        found = index.search(queries, NEIGHBORS, threads=1).keys
        return float(np.mean([np.isin(keys, exact) for keys, exact in zip(found, nearest, strict=True)]))

    steps = [NEIGHBORS]
    while steps[-1] < EF_MAX:
        steps.append(steps[-1] + steps[-1] // 10)
    lowest = bisect_left(steps, RECALL, key=recall_at)
    if lowest == len(steps):
        sys.exit(f"usearch does not reach a recall of {RECALL}")
    recall = recall_at(steps[lowest])
    query_us = cpu_us(partial(index.search, queries, NEIGHBORS, threads=1), len(queries), rounds)
    return {"ef": steps[lowest], "recall": recall, "query": query_us}


def report(results: dict[str, float]) -> None:
    """Prints one line per result."""
    for name, value in results.items():
        print(name, value)


def main() -> None:
    """Runs the action on the command line."""
    writers = {"glosses": write_glosses, "embeddings": write_embeddings}
    builders = {"tantivy-build": build_tantivy, "usearch-build": build_usearch}
    libraries = {"tantivy": measure_tantivy, "usearch": measure_usearch}
    match sys.argv[1:]:
        case [action, directory, count, _] if action in writers:
            Path(directory).mkdir(exist_ok=True)
            writers[action](Path(directory), int(count))
        case [action, directory, _, _] if action in builders:
            report(builders[action](Path(directory)))
        case [action, directory, _, rounds] if action in libraries:
            report(libraries[action](Path(directory), int(rounds)))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
