package setting

import (
	"cmp"
	"reflect"
	"strconv"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// FieldIn returns the setting's field in a struct. The result is not valid if the struct has no such field.
func FieldIn[R any](s Setting, record *R) reflect.Value {
	return reflect.ValueOf(record).Elem().FieldByName(s.Field)
}

// SettableAtCreation reports whether the request that creates a namespace has the setting. The others need an update afterwards.
func (s Setting) SettableAtCreation() bool {
	_, ok := reflect.TypeFor[adminapi.CreateNamespace]().FieldByName(s.Field)
	return ok
}

// Value returns a namespace's value of a scalar setting.
func (s Setting) Value(n *adminapi.Namespace) string {
	switch {
	case s.state != "":
		return strconv.FormatBool(n.State == s.state)
	case s.Kind == Switch:
		return strconv.FormatBool(FieldIn(s, n).Bool())
	}
	return cmp.Or(FieldIn(s, n).String(), s.absent)
}

// Default returns the value of a scalar setting in a namespace that was created without it. For a word, it is empty if the
// cluster decides.
func (s Setting) Default() string {
	if s.Kind == Switch {
		return "false"
	}
	return s.absent
}

// NonDefaultValue returns a valid value of a scalar setting other than its default, for examples and tests.
func (s Setting) NonDefaultValue() string {
	if s.Kind == Switch {
		return "true"
	}
	return s.Example
}

// Equal reports whether two values of a scalar setting mean the same.
func (s Setting) Equal(a, b string) bool {
	if s.same != nil {
		return s.same(a, b)
	}
	return a == b
}

// SetInCreate puts the value of a scalar setting into a request. The setting must be SettableAtCreation.
func (s Setting) SetInCreate(in *adminapi.CreateNamespace, value string) {
	s.set(FieldIn(s, in), value)
}

// SetInUpdate puts the value of a scalar setting into a request.
func (s Setting) SetInUpdate(in *adminapi.UpdateNamespace, value string) {
	s.set(FieldIn(s, in), value)
}

// set stores a value in a bool, a string, or a pointer to either.
func (s Setting) set(field reflect.Value, value string) {
	if field.Kind() == reflect.Pointer {
		field.Set(reflect.New(field.Type().Elem()))
		field = field.Elem()
	}
	if s.Kind == Switch {
		field.SetBool(value == "true")
	} else {
		field.SetString(value)
	}
}
