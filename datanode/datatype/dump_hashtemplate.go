package datatype

import "github.com/atolldb/atoll/datanode/rdb"

// eachTemplateField calls fn for the fields of a hash in a template encoding. fn isn't stored in the templateDump, because
// it would then escape to the heap in every RESTORE.
func (d *Dump) eachTemplateField(fn func(*dumpItem) error) error {
	t := &templateDump{r: d.newReader()}
	return t.r.HashWithTemplate(d.form, t, func(s rdb.EncodedString) error {
		if d.form == rdb.TypeTemplatePack {
			return t.eachPackedValue(s, fn)
		}
		i := dumpItem{name: t.nextName(), value: t.r.decode(s, &t.value)}
		if i.name == nil || t.r.Err != nil {
			return ErrDump
		}
		return fn(&i)
	})
}

// templateDump is the rdb.TemplateVisitor that remembers where the field names are, to pair them with their values.
type templateDump struct {
	r                  dumpReader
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
	t.fields, t.nextName = fields, func() []byte { return again.readString(&t.name) }
}

// Name only validates a name. readSortedName reads it again when its value is known.
func (t *templateDump) Name(name rdb.EncodedString) { t.r.decode(name, &t.names) }

func (t *templateDump) eachPackedValue(listpack rdb.EncodedString, fn func(*dumpItem) error) error {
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
		if err := fn(&i); err != nil {
			return err
		}
	}
	if values.more() {
		return ErrDump
	}
	return values.r.Err
}
