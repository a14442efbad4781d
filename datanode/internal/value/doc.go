// Package value groups the encodings and algorithms of values that need no store: JSON documents and their paths, t-digests,
// and the compression of strings.
package value
