package timeseries

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/cespare/xxhash/v2"
)

// Label is a name and a value by which queries find a series. As in Redis, a series may have a name more than once.
type Label struct{ Name, Value []byte }

// The bounds on the labels of one series: their number, and the total length of their names and values.
const (
	LabelsMax     = 256
	LabelBytesMax = 64 << 10
)

// TagLabeled is the tag of every series that has a label.
const TagLabeled store.Tag = 1

// The first bytes of the names of SubGroup rows. Both rows are lists of strings, each after its length as a uvarint.
const (
	labelsRow = store.TagPrefix + 1 + iota
	linksRow
)

// LabelTag returns the tag of the series with a label. Labels may share a tag, so a query must compare the labels too.
func LabelTag(name, value []byte) store.Tag {
	var d xxhash.Digest
	d.ResetWithSeed(xxhash.Sum64(name))
	_, _ = d.Write(value) // It never fails.
	return max(store.Tag(d.Sum64()), TagLabeled+1)
}

// CheckLabels returns an Error if labels exceed LabelsMax or LabelBytesMax.
func CheckLabels(labels []Label) error {
	size := 0
	for _, l := range labels {
		size += len(l.Name) + len(l.Value)
	}
	if len(labels) > LabelsMax || size > LabelBytesMax {
		return Error(fmt.Sprintf("too many or too long LABELS: a series may have %d labels, with %d bytes in all names and values", LabelsMax, LabelBytesMax))
	}
	return nil
}

// Labels reads the labels, in the order in which they were set. They are valid as long as the transaction's rows.
func (s *Series) Labels() (labels []Label) {
	if s.row.Groups == 0 {
		return nil
	}
	b, _ := s.tx.GetSubRow(s.db, s.key, s.row.Version, store.SubGroup, []byte{labelsRow})
	for len(b) > 0 {
		labels = append(labels, Label{cutString(&b), cutString(&b)})
	}
	return labels
}

// SetLabels replaces the labels. They must have passed CheckLabels.
func (s *Series) SetLabels(labels []Label) {
	old, oldTags := encodeLabels(s.Labels())
	b, tags := encodeLabels(labels)
	if len(old) > 0 {
		s.deleteMetadata([]byte{labelsRow}, old)
	}
	if len(b) > 0 {
		s.putMetadata([]byte{labelsRow}, b)
	}
	s.replaceTags(oldTags, tags)
}

func encodeLabels(labels []Label) (b []byte, tags []store.Tag) {
	for _, l := range labels {
		b, tags = appendStrings(b, l.Name, l.Value), append(tags, TagLabeled, LabelTag(l.Name, l.Value))
	}
	slices.Sort(tags)
	return b, slices.Compact(tags)
}

func (s *Series) replaceTags(old, tags []store.Tag) {
	for _, t := range old {
		if !slices.Contains(tags, t) {
			s.deleteMetadata(store.TagName(t), nil)
		}
	}
	for _, t := range tags {
		if !slices.Contains(old, t) {
			s.putMetadata(store.TagName(t), nil)
		}
	}
}

// putMetadata writes a SubGroup row that doesn't exist.
func (s *Series) putMetadata(name, value []byte) {
	s.tx.PutSubRow(s.db, s.key, s.row.Version, store.SubGroup, name, value)
	s.row.Bytes += store.SubSizeAt(s.key, store.SubGroup, name, value)
	s.row.Groups += store.SubSizeAt(s.key, store.SubGroup, name, value)
}

// deleteMetadata deletes a SubGroup row that has the given value.
func (s *Series) deleteMetadata(name, value []byte) {
	s.tx.DeleteSubRow(s.db, s.key, s.row.Version, store.SubGroup, name)
	s.row.Bytes -= store.SubSizeAt(s.key, store.SubGroup, name, value)
	s.row.Groups -= store.SubSizeAt(s.key, store.SubGroup, name, value)
}

func appendStrings(b []byte, list ...[]byte) []byte {
	for _, text := range list {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	return b
}

// cutString removes the first string from a list and returns it.
func cutString(b *[]byte) (text []byte) {
	size, n := binary.Uvarint(*b)
	if n <= 0 || size > uint64(len(*b)-n) {
		check(errCorrupt)
	}
	text, *b = slices.Clip((*b)[n:][:size]), (*b)[n:][size:]
	return text
}
