package config

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Setting is one row of the output of the "atoll config" command.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	From  string `json:"from"` // a flag, a variable, the file's name, or "default"
}

// Settings lists the configuration keys with their values, in the order of the key table.
func (c *Config) Settings(changed bool) []Setting {
	list := []Setting{}
	for _, k := range table {
		s := Setting{Key: k.Name, Value: c.displayValue(k), From: cmp.Or(c.Source[k.Name], "default")}
		defaultValue, err := k.Parse(k.Default)
		if changed && err == nil && k.format(defaultValue) == k.format(c.values[k.Name]) {
			continue
		}
		list = append(list, s)
	}
	return list
}

// displayValue formats a key's value for printing, with secrets masked.
func (c *Config) displayValue(k Key) string {
	s := k.format(c.values[k.Name])
	switch {
	case k.secret && s != "":
		return "(set)"
	case k.Kind == kindIssuers: // Its URLs have no passwords.
		return s
	case k.Name == "admin-addr" || strings.Contains(s, "://"): // Any URL may contain a password.
		return adminapi.ShownAddr(s)
	}
	return s
}

// format returns a parsed value as text that Parse accepts.
func (k Key) format(v any) string {
	switch v := v.(type) {
	case []string:
		return strings.Join(v, ",")
	case []Issuer:
		return formatIssuers(v)
	case time.Duration:
		return v.String()
	case int64:
		switch k.Kind {
		case kindMode:
			return fmt.Sprintf("%o", v)
		case kindSize:
			return units.FormatSize(v)
		}
	}
	return fmt.Sprint(v)
}
