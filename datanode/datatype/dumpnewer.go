package datatype

import "github.com/atolldb/atoll/datanode/rdb"

// Some of what Redis has dumped since 8.6 has no place here. What stands around a value is passed over, if the value is whole without it.

const (
	dumpNoEvict  = 241 // before the form: the key isn't evicted
	dumpMetadata = 243 // what modules have noted of the key
)

// withoutMetadata returns a dump from its form on, or nothing if what stands before that is damaged.
func withoutMetadata(b []byte, f rdb.Flavour) []byte {
	for f == rdb.Redis && len(b) > 0 {
		switch b[0] {
		case dumpNoEvict:
			b = b[1:]
		case dumpMetadata:
			r := dumpReader{b: b[1:]}
			for n := r.count(); n > 0 && r.err == nil; n-- {
				r.take(4)
				r.moduleParts()
			}
			b = r.b
		default:
			return b
		}
	}
	return b
}

// moduleParts passes over what a module has written, whose parts say what they are.
func (r *dumpReader) moduleParts() {
	for r.err == nil {
		switch r.plain() {
		case 0:
			return
		case 1, 2:
			r.plain()
		case 3:
			r.take(4)
		case 4:
			r.take(8)
		case 5:
			r.skipText()
		default:
			r.fail()
		}
	}
}

// readProducers passes over what XADD has noted to add nothing twice: a producer that tries again after the move adds its entry again.
func (s *streamDump) readProducers() {
	s.r.plain() // for how long
	s.r.plain() // how many
	for n := s.r.count(); n > 0 && s.r.err == nil; n-- {
		s.r.text(&s.text)
		for m := s.r.count(); m > 0 && s.r.err == nil; m-- {
			s.r.text(&s.text)
			s.r.streamID()
		}
	}
	s.r.plain()
	s.r.plain()
}

// releasedName is the consumer that gets what XNACK has taken from others. Here everything that is pending has one, and XAUTOCLAIM finds it with any.
const releasedName = "released"

// readReleased reads what is pending of nobody, and returns how much that is.
func (s *streamDump) readReleased(g *Group) int {
	n := s.r.count()
	if n == 0 || s.r.err != nil {
		return 0
	}
	s.counts(2, 2*len(releasedName)+consumerRowsBytes)
	var c *Consumer
	if g != nil {
		var there bool
		if c, there = g.Consumer([]byte(releasedName)); !there {
			c = g.addConsumer([]byte(releasedName))
		}
	}
	s.readOwned(g, c, n)
	return int(n)
}

// eachOfTemplate is for hashes whose fields are named first: in a listpack, or as strings. Their values lie in a listpack behind a number, or are strings.
func (d *Dump) eachOfTemplate(r *dumpReader, fn func(*dumpItem) error) error {
	names, fields := d.templateNames(r)
	var buf, value []byte
	values := dumpParts{}
	if d.form == dumpTemplatePack && r.err == nil {
		values.r.b = r.text(&buf)
		values.openListpack()
		values.next(&value) // the template
	}
	for ; fields > 0 && r.err == nil && values.r.err == nil; fields-- {
		i := dumpItem{name: names()}
		switch {
		case d.form == dumpTemplateList:
			i.value = r.text(&value)
		case values.more():
			i.value = values.next(&value)
		default:
			values.r.fail()
		}
		if i.name == nil || r.err != nil || values.r.err != nil {
			return ErrDump
		}
		if err := fn(&i); err != nil {
			return err
		}
	}
	if r.err == nil && d.form == dumpTemplatePack && (values.more() || values.r.err != nil) {
		return ErrDump
	}
	return r.err
}

// templateNames returns what gives the names one after the other, or nil where they are damaged, and how many there are.
func (d *Dump) templateNames(r *dumpReader) (next func() []byte, n uint64) {
	var blob, name []byte
	switch r.plain() {
	case 0:
		p := dumpParts{r: dumpReader{b: r.text(&blob)}}
		p.openListpack()
		if !p.counted {
			r.fail()
		}
		return func() []byte {
			if text := p.next(&name); p.r.err == nil {
				return text
			}
			return nil
		}, p.left
	case 1:
		n = r.count()
		again := *r
		for range n {
			r.text(&blob)
		}
		return func() []byte { return again.text(&name) }, n
	}
	r.fail()
	return nil, 0
}
