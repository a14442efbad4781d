package exchange

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// After returns the definition that x has after a command. Only FT.CREATE and FT.ALTER change it.
func After(x *Index, command [][]byte) *Index {
	changed := new(Index)
	switch name := strings.ToUpper(string(command[0])); {
	case name == "FT.CREATE":
		changed.Index, changed.Err = schema.Parse(command[1:])
	case name == "FT.ALTER" && x.Err == nil:
		options := command[min(2, len(command)):]
		add := slices.IndexFunc(options, func(word []byte) bool { return strings.EqualFold(string(word), "ADD") })
		changed.Index, changed.Err = x.WithFields(options[add+1:])
	default:
		return x
	}
	return changed
}

// Includes reports whether x already has the options and the fields that an FT.CREATE or FT.ALTER defines. It may have more fields.
func (x *Index) Includes(command [][]byte) bool {
	if x.Err != nil {
		return false
	}
	part := &Index{Index: new(*x.Index)}
	part.Fields = nil
	want := After(part, command)
	if want.Err != nil {
		return false
	}
	part.SkipInitialScan = want.SkipInitialScan // FT.INFO doesn't show it.
	for _, field := range want.Fields {
		i := slices.IndexFunc(x.Fields, func(f schema.Field) bool { return f.Name == field.Name })
		if i < 0 {
			return false
		}
		part.Fields = append(part.Fields, x.Fields[i])
	}
	return part.Equivalent(want)
}
