package store

import (
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestSettingsCopyEveryOption(t *testing.T) {
	for field := range reflect.TypeFor[Options]().Fields() {
		if field.Name == "FileCache" { // Only openDatabase needs it.
			continue
		}
		var opts Options
		setNonZero(t, reflect.ValueOf(&opts).Elem().FieldByName(field.Name))
		copied := reflect.ValueOf(*settingsOf(opts)).FieldByName(field.Name)
		if !copied.IsValid() || copied.IsZero() {
			t.Errorf("settingsOf doesn't copy Options.%s", field.Name)
		}
	}
}

func setNonZero(t *testing.T, v reflect.Value) {
	switch {
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.String:
		v.SetString("a")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case v.Type() == reflect.TypeFor[vfs.FS]():
		v.Set(reflect.ValueOf(vfs.NewMem()))
	case v.Type() == reflect.TypeFor[Indexer]():
		v.Set(reflect.ValueOf(struct{ Indexer }{}))
	default:
		t.Fatalf("this test has no value of type %s", v.Type())
	}
}
