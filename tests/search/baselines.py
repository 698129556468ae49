"""The datasets and the baselines of `cargo xtask bench --search`.

Usage: baselines.py ACTION DIRECTORY COUNT ROUNDS

`glosses` and `embeddings` write a dataset of COUNT documents to DIRECTORY. `tantivy` and `usearch` measure a library on
that dataset, and print lines with a name and a number. Times are CPU time in microseconds.
"""

import random
import re
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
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
EF_MAX = 2000
# The frequency ranks of the query words. More frequent words include stop words.
WORD_RANKS = slice(100, 1100, 5)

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


def write_glosses(directory: Path, count: int) -> None:
    """Writes the documents and the query words."""
    rows = synsets()[:count]
    (directory / "glosses.tsv").write_text("\n".join(map("\t".join, rows)), encoding="utf-8")
    frequencies = Counter(word for row in rows for word in re.findall("[a-z]{3,}", row[1].lower()))
    words = [word for word, _ in frequencies.most_common()[WORD_RANKS]]
    (directory / "words.txt").write_text("\n".join(words), encoding="utf-8")


def write_embeddings(directory: Path, count: int) -> None:
    """Writes the unit vectors of documents and of queries, and the exact nearest neighbors of each query."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding = None
    tokens = load_file(hf_hub_download(MODEL, "model.safetensors"))["embeddings.word_embeddings.weight"]
    glosses = [row[1] for row in synsets()[: count + QUERIES]]
    encoded = tokenizer.compile().encode_batch(glosses, add_special_tokens=False)
    means = np.array([tokens[one.ids].mean(axis=0) for one in encoded], dtype="<f4")
    means /= np.linalg.norm(means, axis=1, keepdims=True)
    documents, queries = means[:-QUERIES], means[-QUERIES:]
    documents.tofile(directory / "vectors.f32")
    queries.tofile(directory / "queries.f32")
    nearest = np.argpartition(-queries @ documents.T, NEIGHBORS)[:, :NEIGHBORS]
    np.savetxt(directory / "nearest.txt", nearest, fmt="%d")


def cpu_us(action: Callable[[], object], operations: int, rounds: int) -> float:
    """Returns the lower quartile of the CPU time per operation over several runs of `action`."""
    samples = []
    for _ in range(rounds):
        start = time.process_time()
        action()
        samples.append((time.process_time() - start) * 1e6 / operations)
    return sorted(samples)[rounds // 4]


def measure_tantivy(directory: Path, rounds: int) -> dict[str, float]:
    """Measures indexing, queries and grouping, with one indexing thread and without stored contents."""
    builder = tantivy.SchemaBuilder()
    builder.add_text_field("words", tokenizer_name="en_stem")
    builder.add_text_field("gloss", tokenizer_name="en_stem")
    builder.add_text_field("category", fast=True, tokenizer_name="raw", index_option="basic")
    builder.add_integer_field("pointers", indexed=True, fast=True)
    schema = builder.build()
    rows = (line.split("\t") for line in (directory / "glosses.tsv").read_text(encoding="utf-8").splitlines())
    documents = [tantivy.Document(words=row[0], gloss=row[1], category=row[2], pointers=int(row[3])) for row in rows]
    paths: list[str] = []

    def build() -> None:
        paths.append(tempfile.mkdtemp(dir=directory))
        writer = tantivy.Index(schema, paths[-1]).writer(num_threads=1)
        for document in documents:
            writer.add_document(document)
        writer.commit()
        writer.wait_merging_threads()

    index_us = cpu_us(build, len(documents), rounds)
    index = tantivy.Index.open(paths[-1])
    searcher, everything = index.searcher(), tantivy.Query.all_query()
    words = (directory / "words.txt").read_text(encoding="utf-8").split() * 25
    groups = {"groups": {"terms": {"field": "category", "size": 100}, "aggs": {"mean": {"avg": {"field": "pointers"}}}}}

    def search() -> None:
        for word in words:
            searcher.search(index.parse_query(word, ["words", "gloss"]), 10)

    return {
        "index": index_us,
        "bytes": sum(file.stat().st_size for file in Path(paths[-1]).iterdir()) / len(documents),
        "query": cpu_us(search, len(words), rounds),
        "group": cpu_us(lambda: [searcher.aggregate(everything, groups) for _ in range(20)], 20, rounds),
    }


def read_vectors(path: Path) -> Vectors:
    """Reads a file of `write_embeddings`."""
    return np.fromfile(path, dtype="<f4").reshape(-1, DIMENSIONS)


def measure_usearch(directory: Path, rounds: int) -> dict[str, float]:
    """Measures inserts, and queries at the lowest `ef` that reaches the recall, with Redis's default graph parameters."""
    vectors, queries = read_vectors(directory / "vectors.f32"), read_vectors(directory / "queries.f32")
    nearest = np.loadtxt(directory / "nearest.txt", dtype=np.uint64)
    index = Index(ndim=DIMENSIONS, metric="ip", dtype="f32", connectivity=16, expansion_add=200)

    def build() -> None:
        index.clear()  # type: ignore[no-untyped-call]
        index.add(np.arange(len(vectors)), vectors, threads=1)

    insert_us = cpu_us(build, len(vectors), rounds)
    ef = NEIGHBORS
    while ef <= EF_MAX:
        index.expansion_search = ef  # type: ignore[misc]
        found = index.search(queries, NEIGHBORS, threads=1).keys
        recall = float(np.mean([np.isin(keys, exact) for keys, exact in zip(found, nearest, strict=True)]))
        if recall >= RECALL:
            repeated = np.tile(queries, (10, 1))
            query_us = cpu_us(partial(index.search, repeated, NEIGHBORS, threads=1), len(repeated), rounds)
            return {"insert": insert_us, "ef": ef, "recall": recall, "query": query_us}
        ef += ef // 10
    sys.exit(f"usearch does not reach a recall of {RECALL}")


def main() -> None:
    """Runs the action on the command line."""
    writers = {"glosses": write_glosses, "embeddings": write_embeddings}
    libraries = {"tantivy": measure_tantivy, "usearch": measure_usearch}
    match sys.argv[1:]:
        case [action, directory, count, _] if action in writers:
            writers[action](Path(directory), int(count))
        case [action, directory, _, rounds] if action in libraries:
            for name, value in libraries[action](Path(directory), int(rounds)).items():
                print(name, value)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
