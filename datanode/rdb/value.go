package rdb

import (
	"errors"
	"fmt"
	"strings"
)

// The forms of values, as datatype/dump.go has them, and those of which only the end is known here. Redis and Valkey number theirs alike from 22 on.
const (
	formString       = 0
	formList         = 1
	formSet          = 2
	formZSetText     = 3
	formHash         = 4
	formZSet         = 5
	formModuleEarly  = 6 // previews of Redis 4.0
	formModule       = 7
	formZipmap       = 9
	formHashZiplist  = 13
	formZiplists     = 14
	formStream5      = 15
	formHashListpack = 16
	formZSetListpack = 17
	formListpacks    = 18
	formStream7      = 19
	formSetListpack  = 20
	formStream72     = 21

	formHashTimedEarly   = 22 // previews of Redis 7.4
	formHashTriplesEarly = 23
	formHashTimed        = 24
	formHashTriples      = 25
	formStream86         = 26
	formStream88         = 27
	formArray            = 28 // Redis 8.8
	formTemplatePack     = 29 // Redis 8.10: the names of a hash's fields and a listpack of values
	formTemplatePackRef  = 30 // in files alone: the names are those of a template
	formTemplateList     = 31 // as 29, with values that are strings
	formTemplateListRef  = 32
	formBitmap           = 33 // Redis 8.12
	formSetPairs         = 34
	formSetTimed         = 35
	formRate             = 36

	valkeyHash     = 22 // Valkey 9.0: fields with times
	valkeyPathHash = 23 // Valkey 9.2
	valkeySet      = 24 // Valkey 10: members with times

	streamIDBytes     = 16
	timeBytes         = 8
	moduleEnd         = 0
	moduleSigned      = 1
	moduleUnsigned    = 2
	moduleFloat       = 3
	moduleDouble      = 4
	moduleString      = 5
	scoreNaN          = 253
	specialCompressed = 3
)

// value reads to the end of a value of a form. It returns the form of what it has read, and what it is if that is a type that Atoll has nothing for.
func (r *Reader) value(form byte) (read byte, unknown string) {
	switch form {
	case formString, 9, 10, 11, 12, formHashZiplist, formHashListpack, formZSetListpack, formSetListpack:
		r.skip()
	case formList, formSet, formZiplists:
		r.each(r.skip)
	case formHash:
		r.each(r.skip, r.skip)
	case formZSet:
		r.each(r.skip, r.time)
	case formZSetText:
		r.each(r.skip, func() {
			if n := r.byte(); n < scoreNaN {
				r.take(uint64(n))
			}
		})
	case formListpacks:
		r.each(r.plain, r.skip)
	case formStream5, formStream7, formStream72:
		r.stream(form)
	case formModuleEarly: // only the module knows where it ends
		if id := r.length(); r.err == nil {
			r.err = fmt.Errorf("%w: the key %.100q is a value of the module %s, in an early form that can't be read or skipped without the module: delete the key at the source",
				errors.ErrUnsupported, r.name, moduleName(id))
		}
	case formModule:
		return 0, r.moduleValue()
	default:
		if r.Flavour == Valkey {
			return form, r.valkeyValue(form)
		}
		return r.redisValue(form)
	}
	return form, ""
}

func (r *Reader) valkeyValue(form byte) (unknown string) {
	switch form {
	case valkeyHash:
		r.each(r.skip, r.skip, r.time)
	case valkeySet:
		r.each(r.skip, r.time)
	case valkeyPathHash:
		r.each(r.skip, func() { r.each(r.skip, r.skip) })
		return "path hash"
	default:
		r.endless(form)
	}
	return ""
}

func (r *Reader) redisValue(form byte) (read byte, unknown string) {
	switch form {
	case formHashTimedEarly:
		r.each(r.plain, r.skip, r.skip)
	case formHashTriplesEarly:
		r.skip()
	case formHashTimed:
		r.time()
		r.each(r.plain, r.skip, r.skip)
	case formHashTriples, formSetPairs:
		r.time()
		r.skip()
	case formSetTimed:
		r.time()
		r.each(r.plain, r.skip)
	case formStream86, formStream88:
		r.stream(form)
	case formTemplatePack, formTemplateList:
		r.ownTemplate(form)
	case formTemplatePackRef, formTemplateListRef:
		return r.referred(form), ""
	case formArray:
		r.array()
		return 0, "array"
	case formBitmap:
		r.length()
		r.skip()
		return 0, "roaring bitmap"
	case formRate:
		r.length()
		return 0, "rate limiter"
	default:
		r.endless(form)
	}
	return form, ""
}

// endless ends the reading at a value that can't even be passed over.
func (r *Reader) endless(form byte) {
	r.fail("the key %.100q has a value of form %d, whose end isn't known", r.name, form)
}

// each reads a number, and so many times the parts.
func (r *Reader) each(parts ...func()) {
	for n := r.length(); n > 0 && r.err == nil; n-- {
		for _, part := range parts {
			part()
		}
	}
}

func (r *Reader) plain() { r.length() }

func (r *Reader) time() { r.take(timeBytes) }

// skip reads to the end of a string.
func (r *Reader) skip() {
	n, special := r.size()
	switch {
	case !special:
		r.take(n)
	case n < specialCompressed:
		r.take(1 << n)
	case n == specialCompressed:
		packed := r.length()
		r.length()
		r.take(packed)
	default:
		r.fail("a string of kind %d", n)
	}
}

func (r *Reader) streamID() {
	r.length()
	r.length()
}

func (r *Reader) rawID() { r.take(streamIDBytes) }

func (r *Reader) stream(form byte) {
	r.each(r.skip, r.skip)
	r.length()
	r.streamID()
	if form != formStream5 {
		r.streamID()
		r.streamID()
		r.length()
	}
	r.each(func() { // a group
		r.skip()
		r.streamID()
		if form != formStream5 {
			r.length()
		}
		r.each(r.rawID, r.time, r.plain)
		r.each(func() { // a consumer
			r.skip()
			r.time()
			if form >= formStream72 {
				r.time()
			}
			r.each(r.rawID)
		})
		if form == formStream88 {
			r.each(r.rawID, func() { r.changed = "stream whose entries released by XNACK get a consumer" })
		}
	})
	if form >= formStream86 { // who has added what, so that nobody adds it twice
		r.length()
		r.length()
		r.each(r.skip, func() {
			r.each(r.skip, r.streamID, func() { r.lost = "idempotency ids of a stream" })
		})
		r.length()
		r.length()
	}
}

// The kinds of an array's elements.
const (
	arrayInt   = 1
	arrayFloat = 2
)

func (r *Reader) array() {
	n := r.length()
	if r.length() == 1 {
		r.length()
	}
	for ; n > 0 && r.err == nil; n-- {
		r.length()
		switch r.length() {
		case arrayInt, arrayFloat:
			r.take(8)
		default:
			r.skip()
		}
	}
}

// moduleValue reads to the end of what a module has written, and returns the module.
func (r *Reader) moduleValue() string {
	id := r.length()
	r.moduleParts()
	return "module " + moduleName(id)
}

// moduleName is in the id: nine letters of six bits each, and ten bits of version.
func moduleName(id uint64) string {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	var b strings.Builder
	for shift := 58; shift >= 10; shift -= 6 {
		b.WriteByte(letters[id>>shift&63])
	}
	return b.String()
}

// moduleParts reads parts that say what they are.
func (r *Reader) moduleParts() {
	for r.err == nil {
		switch mark := r.length(); mark {
		case moduleEnd:
			return
		case moduleSigned, moduleUnsigned:
			r.length()
		case moduleFloat:
			r.take(4)
		case moduleDouble:
			r.take(8)
		case moduleString:
			r.skip()
		default:
			r.fail("a module's value has a part of kind %d", mark)
		}
	}
}
