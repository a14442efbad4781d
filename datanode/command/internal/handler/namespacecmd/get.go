package namespacecmd

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
)

// Get implements NAMESPACE GET from this node's view. It shows the tokens' public ids, because only hashes of
// their secrets are stored.
func Get(c *family.Ctx, v *tenant.View) {
	if name := string(c.Args[2]); name != "*" {
		ns := v.NamespaceByName(name)
		if name == "default" {
			ns = v.DefaultNamespace()
		}
		if ns == nil {
			c.Out.Null()
			return
		}
		c.Out.BulkString(tokenIDs(v, ns.ID))
		return
	}
	c.Out.Array(2 * v.NamespaceCount())
	for ns := range v.Namespaces() {
		c.Out.BulkString(ns.Name)
		c.Out.BulkString(tokenIDs(v, ns.ID))
	}
}

func tokenIDs(v *tenant.View, namespace uint64) string {
	var ids []string
	for t := range v.Tokens(namespace) {
		ids = append(ids, t.ID)
	}
	return strings.Join(ids, ",")
}
