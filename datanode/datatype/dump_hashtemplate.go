package datatype

import "github.com/atolldb/atoll/datanode/rdb"

// eachOfTemplate calls fn for the fields of a hash in a template encoding. All field names come first, in a listpack or
// as strings. The values follow as strings, or in a listpack that starts with the template's ID.
func (d *Dump) eachOfTemplate(r *dumpReader, fn func(*dumpItem) error) error {
	names, fields := d.templateNames(r)
	var buf, value []byte
	values := packedReader{}
	if d.form == rdb.TypeTemplatePack && r.Err == nil {
		values.r = decoder(r.text(&buf))
		values.openListpack()
		values.next(&value) // Skip the template's ID.
	}
	for ; fields > 0 && r.Err == nil && values.r.Err == nil; fields-- {
		i := dumpItem{name: names()}
		switch {
		case d.form == rdb.TypeTemplateList:
			i.value = r.text(&value)
		case values.more():
			i.value = values.next(&value)
		default:
			values.r.Fail()
		}
		if i.name == nil || r.Err != nil || values.r.Err != nil {
			return ErrDump
		}
		if err := fn(&i); err != nil {
			return err
		}
	}
	if r.Err == nil && d.form == rdb.TypeTemplatePack && (values.more() || values.r.Err != nil) {
		return ErrDump
	}
	return r.Err
}

// templateNames returns the number of field names and a function that returns the next one, or nil if it is malformed.
func (d *Dump) templateNames(r *dumpReader) (next func() []byte, n uint64) {
	var blob, name []byte
	switch r.Length() {
	case rdb.TemplateNamesPacked:
		p := packedReader{r: decoder(r.text(&blob))}
		p.openListpack()
		if !p.counted {
			r.Fail()
		}
		return func() []byte {
			if text := p.next(&name); p.r.Err == nil {
				return text
			}
			return nil
		}, p.left
	case rdb.TemplateNamesList:
		n = r.Count()
		again := *r
		for range n {
			r.text(&blob)
		}
		return func() []byte { return again.text(&name) }, n
	}
	r.Fail()
	return nil, 0
}
