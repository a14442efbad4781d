"""Writes the data sets of TestVectors, with their exact answers, into the directory in the first argument (4.5 GB).

It needs Debian's python3-numpy, python3-scipy, libopenblas0, dataset-fashion-mnist and wordnet-base.
A .f32 file has rows of little-endian float32s. A .i32 file has, for each of the first queries, the numbers of the ten nearest rows.
"""
import gzip
import re
import sys

import numpy as np
import scipy.sparse

DIMENSIONS, QUERIES, ANSWERS = 768, 10_000, 500
random = np.random.default_rng(1)


def normal(*shape):
    return random.standard_normal(shape, dtype=np.float32)


def unit(rows):
    rows /= np.sqrt(np.einsum("ij,ij->i", rows, rows))[:, None]
    return rows


def images(part):
    with gzip.open(f"/usr/share/datasets/fashion-mnist/{part}-images-idx3-ubyte.gz") as f:
        return np.frombuffer(f.read(), np.uint8, offset=16).reshape(-1, 784).astype(np.float32)


def clusters(n):
    """Points around 1,000 centers, which vary as much as the points around one. The variance of dimension i is 1/i."""
    centers, rows = normal(1000, DIMENSIONS), normal(n, DIMENSIONS)
    for part in np.array_split(rows, 100):
        part += centers[random.integers(len(centers), size=len(part))]
    rows *= np.arange(1, DIMENSIONS + 1, dtype=np.float32) ** -0.5
    return unit(rows)


def text():
    """A latent semantic analysis of WordNet's entries: a randomized SVD of their TF-IDF weights."""
    entries, terms = set(), {}
    for part in "noun", "verb", "adj", "adv":
        with open(f"/usr/share/wordnet/data.{part}") as f:
            entries.update(tuple(re.findall("[a-z]{2,}", line.lower())) for line in f if line[0] != " ")
    cells = np.array([(i, terms.setdefault(term, len(terms))) for i, entry in enumerate(sorted(entries)) for term in entry])
    a = scipy.sparse.csr_matrix((np.ones(len(cells), np.float32), cells.T))
    a.data *= np.log(a.shape[0] / a.getnnz(0))[a.indices]
    a.data /= np.repeat(np.sqrt(a.multiply(a).sum(1).A1), a.getnnz(1))
    basis = normal(a.shape[1], DIMENSIONS)
    for _ in range(3):
        basis = a.T @ (a @ basis)
        values, vectors = np.linalg.eigh(basis.T @ basis)
        basis = basis @ (vectors / np.sqrt(values))
    return unit(random.permutation(a @ basis))


def duplicates():
    """Each vector has 15 near duplicates. The queries are new vectors, which have none."""
    return unit(np.repeat(normal(1875, 128), 16, axis=0) + 0.1 * normal(30_000, 128)), unit(normal(QUERIES, 128))


def chunks():
    """20 chunks of each document. A query is loosely about three documents, and all queries share an offset."""
    documents = normal(1500, 384)
    topics = documents[random.integers(len(documents), size=(QUERIES, 3))].mean(1)
    return unit(np.repeat(documents, 20, axis=0) + normal(30_000, 384)), unit(topics + 3 * normal(QUERIES, 384) + normal(1, 384))


def nearest(base, queries):
    """The sets that are searched by COSINE have unit vectors, so L2 gives their order too."""
    squares = np.einsum("ij,ij->i", base, base) / 2
    parts = (queries[i:i + 100] @ base.T for i in range(0, min(len(queries), ANSWERS), 100))
    return np.array([np.argpartition(squares - products, 10)[:10].tolist() for part in parts for products in part], np.int32)


def save(name, rows):
    rows.tofile(f"{sys.argv[1]}/{name}.{'i32' if rows.dtype == np.int32 else 'f32'}")


def save_queries(name, base, queries):
    save(name + "-queries", queries)
    for every in 1, 10, 100:
        passing = np.flatnonzero(np.arange(len(base)) // 2 % every == 0).astype(np.int32)
        save(f"{name}-every-{every}", passing[nearest(base[passing], queries)])


def save_set(name, base, queries, finish):
    save(name, base)
    save_queries(name, base, queries)

    # Every second row and query has its dimensions rotated by three places, and moves by half of the typical norm.
    offset = unit(normal(1, base.shape[1])) * np.linalg.norm(queries, axis=1).mean() / 2
    base, queries = base.copy(), queries.copy()
    for rows in base, queries:
        rows[::2] = finish(np.roll(rows[::2], 3, axis=1) + offset)
    save(name + "-shifted", base[::2].copy())
    save_queries(name + "-shifted", base, queries)


def main():
    save_set("images", images("train"), images("t10k"), lambda rows: rows)
    rows = text()
    save_set("text", rows[:100_000], rows[-QUERIES:], unit)
    base, queries = np.split(clusters(1_000_000 + QUERIES), [-QUERIES])
    save_set("clusters", base[:100_000], queries, unit)
    save("million", base)
    save("million-queries", queries)
    save("million-every-1", nearest(base, queries))
    save("tenants", np.concatenate([nearest(base[1000 * i:][:1000], queries[i:i + 1]) for i in range(ANSWERS)]))
    for name, (base, queries) in ("duplicates", duplicates()), ("chunks", chunks()):
        base = random.permutation(base)
        save(name, base)
        save_queries(name, base, queries)


main()
