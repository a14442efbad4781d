package index

import (
	"bytes"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/vector"
)

const (
	// postingBytes is the part of a posting's name that receipts leave out: the index's id and the document's number.
	postingBytes = 16
	// vectorBytes approximates the names of a vector's row and of its entry in the journal.
	vectorBytes = 64
)

// cost is a number of rows that are written or deleted, and the size of their names and new values.
type cost struct{ rows, bytes int }

// cost returns what Index.write would add to its transaction.
func (p *plan) cost(old *receipt) cost {
	c := cost{bytes: len(p.row)}
	if p.textDigest == old.textDigest {
		c.bytes += len(old.text.list)
	} else {
		c.addReplacement(old.text, p.textPostings)
	}
	c.addReplacement(old.values, p.valuePostings)
	for _, v := range old.vectors {
		if !slices.ContainsFunc(p.vectors, v.sameVectors) {
			c.addVectors(vector.Count(v.receipt), 0)
		}
	}
	for _, v := range p.vectors {
		if !slices.ContainsFunc(old.vectors, v.sameVectors) {
			blobs := p.source.fields[v.field].values
			c.addVectors(len(blobs), len(blobs[0]))
		}
	}
	return c
}

// addReplacement counts the rows that written.replace writes, and the new list for the receipt.
func (c *cost) addReplacement(w written, postings []posting) {
	for _, p := range postings {
		c.addPosting(len(p.name) + len(p.value))
		c.bytes += len(p.name)
	}
	for old := decoder(w.list); len(old) > 0; {
		name, size := old.string(), old.int()
		for len(postings) > 0 && bytes.Compare(postings[0].name, name) < 0 {
			postings = postings[1:]
		}
		if len(postings) == 0 || !bytes.Equal(postings[0].name, name) {
			c.addPosting(len(name))
		} else if size == 0 && len(postings[0].value) == 0 { // The row stays as it is.
			c.rows--
			c.bytes -= postingBytes + len(name)
		}
	}
}

func (c *cost) addPosting(size int) {
	c.rows++
	c.bytes += postingBytes + size
}

func (c *cost) addVectors(count, size int) {
	c.rows += 2 * count
	c.bytes += count * (vectorBytes + size)
}
