package datatype

import "github.com/atolldb/atoll/datanode/rdb"

// templateDump is the rdb.TemplateVisitor that pairs the field names of a hash with its values, and calls fn for each
// pair.
type templateDump struct {
	r    dumpReader
	form rdb.Type
	fn   func(*dumpItem) error

	fields             uint64
	nextName           func() []byte // Returns nil if the name is malformed.
	names, name, value []byte        // Buffers for decoded strings.
}

func (t *templateDump) PackedNames(listpack rdb.EncodedString) uint64 {
	p := packedReader{r: decoder(t.r.decode(listpack, &t.names))}
	p.openListpack()
	if !p.counted {
		t.r.Fail()
	}
	t.fields = p.left
	t.nextName = func() []byte {
		if text := p.next(&t.name); p.r.Err == nil {
			return text
		}
		return nil
	}
	return t.fields
}

func (t *templateDump) NameList(fields uint64) {
	again := t.r
	t.fields, t.nextName = fields, func() []byte { return again.text(&t.name) }
}

// Name only validates a name. nextName reads it again when its value is known.
func (t *templateDump) Name(name rdb.EncodedString) { t.r.decode(name, &t.names) }

func (t *templateDump) Values(s rdb.EncodedString) error {
	if t.form == rdb.TypeTemplatePack {
		return t.packedValues(s)
	}
	i := dumpItem{name: t.nextName(), value: t.r.decode(s, &t.value)}
	if i.name == nil || t.r.Err != nil {
		return ErrDump
	}
	return t.fn(&i)
}

func (t *templateDump) packedValues(listpack rdb.EncodedString) error {
	var buf []byte
	values := packedReader{r: decoder(t.r.decode(listpack, &buf))}
	if t.r.Err != nil {
		return t.r.Err
	}
	values.openListpack()
	values.next(&t.value) // Skip the template's ID.
	for n := t.fields; n > 0 && values.r.Err == nil; n-- {
		i := dumpItem{name: t.nextName()}
		if i.name == nil || !values.more() {
			return ErrDump
		}
		if i.value = values.next(&t.value); values.r.Err != nil {
			return ErrDump
		}
		if err := t.fn(&i); err != nil {
			return err
		}
	}
	if values.more() {
		return ErrDump
	}
	return values.r.Err
}
