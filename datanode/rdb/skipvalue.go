package rdb

import (
	"errors"
	"fmt"
)

// readRawValue reads a value's bytes into r.raw without decoding them, and returns the type byte for these bytes. If Atoll
// doesn't support the value's type, it returns a description instead.
func (r *Reader) readRawValue(typeByte byte) (read byte, unsupported string) {
	d := &r.dec
	switch t := TypeOf(typeByte, r.Flavour); t {
	case TypeTemplatePack, TypeTemplateList:
		_ = d.HashWithTemplate(t, templateSkipper{r}, func(EncodedString) error { return nil }) // The error stays in d.Err.
	case typeTemplatePackRef, typeTemplateListRef:
		return r.expandHashTemplateRef(typeByte), ""
	case typeModuleEarly: // Only the module knows where the value ends.
		if id := d.ModuleID(); d.Err == nil {
			d.Err = fmt.Errorf("%w: the key %.100q is a value of the module %s, in an early form that can't be read or skipped without the module: delete the key at the source",
				errors.ErrUnsupported, r.name, id.Name())
		}
	case TypeModule:
		r.module = d.ModuleID()
		if d.skipModuleData(); r.module.DataType() == 0 {
			return 0, r.module.String()
		}
	case typeArray:
		d.skipArray()
		return 0, "array"
	case typeBitmap:
		d.Length()
		d.skipString()
		return 0, "roaring bitmap"
	case typeRateLimiter:
		d.Length()
		return 0, "rate limiter"
	case typeValkeyPathHash:
		d.forEachItem(func() {
			d.skipString()
			d.forEachItem(func() { d.skipStrings(2) })
		})
		return 0, "path hash"
	default:
		switch t.Layout().DataType {
		case 0:
			r.fail("the key %.100q has a value of the unknown type %d, which can't be skipped", r.name, typeByte)
		case Stream:
			d.Stream(t, r.recordLossyStreamPart)
		default:
			d.Elements(t, nil)
		}
	}
	return typeByte, ""
}

// recordLossyStreamPart records the parts of a stream that Atoll drops or stores differently.
func (r *Reader) recordLossyStreamPart(p StreamPart) {
	switch {
	case p.Kind == StreamReleasedList && p.Count > 0:
		r.changed = "stream whose entries released by XNACK get a consumer"
	case p.Kind == StreamIdempotencyID:
		r.lost = "idempotency ids of a stream"
	}
}

func (d *Decoder) skipStrings(n uint64) {
	for ; n > 0 && d.Err == nil; n-- {
		d.skipString()
	}
}

func (d *Decoder) skipArray() {
	const integer, float = 1, 2
	n := d.Length()
	if d.Length() == 1 {
		d.Length()
	}
	for ; n > 0 && d.Err == nil; n-- {
		d.Length()
		switch d.Length() {
		case integer, float:
			d.Take(8)
		default:
			d.skipString()
		}
	}
}
