package searchtest

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
)

// document has the indexed values of a key, in lower case.
type document struct {
	Title, Body, At string
	Tags            []string // Nil if the field is missing.
	N               *float64
	V               []float32
}

// scan reads the documents that an index must have, and counts those that it can't index.
func (w *Workload) scan(index string) (documents map[string]document, failures int) {
	documents = map[string]document{}
	for _, key := range slices.Concat(w.Must("KEYS", "doc:*"), w.Must("KEYS", "item:*")) {
		var d document
		valid := false
		switch kind := w.Must("TYPE", key)[0]; {
		case kind == "hash" && index == HashIndex:
			valid = d.readHash(w.Must("HGETALL", key))
		case kind == "ReJSON-RL" && index == JSONIndex:
			valid = json.Unmarshal([]byte(strings.ToLower(w.Must("JSON.GET", key)[0])), &d) == nil
		default:
			continue
		}
		if valid {
			documents[key] = d
		} else {
			failures++
		}
	}
	return documents, failures
}

func (d *document) readHash(fields []string) (valid bool) {
	for pair := range slices.Chunk(fields, 2) {
		switch value := pair[1]; pair[0] {
		case "title":
			d.Title = strings.ToLower(value)
		case "body":
			d.Body = strings.ToLower(value)
		case "at":
			d.At = value
		case "tags":
			d.Tags = strings.Split(strings.ToLower(value), ",")
		case "n":
			n, err := strconv.ParseFloat(value, 64)
			if d.N = &n; err != nil {
				return false
			}
		case "v":
			if len(value) != 4*dimensions {
				return false
			}
			for b := range slices.Chunk([]byte(value), 4) {
				d.V = append(d.V, math.Float32frombits(binary.LittleEndian.Uint32(b)))
			}
		}
	}
	return true
}

func words(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// distance returns the squared distance of the document's vector, or infinity if it has none.
func (d *document) distance(to []float32) (sum float64) {
	if d.V == nil {
		return math.Inf(1)
	}
	for i, x := range d.V {
		sum += float64((x - to[i]) * (x - to[i]))
	}
	return sum
}
