package keytype

import "testing"

func TestRowsAreComplete(t *testing.T) {
	apiNames := map[string]bool{}
	for kind, info := range All() {
		m := info.Module
		for problem, found := range map[string]bool{
			"lacks a name":                          info.Name == "" || info.APIName == "" || info.Noun == "" || info.Plural == "",
			"has the name of another type":          Named(info.Name) != kind || apiNames[info.APIName],
			"has no format version":                 info.Format == 0,
			"has no layout":                         info.Layout == 0,
			"has no columns, and isn't plain bytes": len(info.Columns) == 0 && info.Layout != Bytes,
			"has items, but no command to add one":  len(info.Columns) > 0 && info.AddCommand == "",
			"has no RDB form":                       m == nil && kind > Stream,
			"has an incomplete module":              m != nil && ((m.Name == "") != (m.Product == "") || (m.Name == "") != (m.Group == "")),
			"needs a name of nine letters for RDB":  m != nil && len(info.Name) != 9,
		} {
			if found {
				t.Errorf("type %d (%s) %s", kind, info.Name, problem)
			}
		}
		apiNames[info.APIName] = true
	}
}

func TestStoredNumbers(t *testing.T) {
	for number, name := range []string{"none", "string", "hash", "zset", "list", "set", "stream", "ReJSON-RL", "MBbloom--"} {
		if got := Type(number).Name(); got != name {
			t.Errorf("type %d is %s, but stores have it as %s", number, got, name)
		}
	}
}
