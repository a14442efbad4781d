package searchcmd

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
)

const errAliasTarget = search.Error("Unknown index name (or name is an alias itself)")

func aliasAddCommand(c *call) error    { return c.replyOK(c.setAlias(false)) }
func aliasUpdateCommand(c *call) error { return c.replyOK(c.setAlias(true)) }

func (c *call) setAlias(mayExist bool) error {
	alias, owner := c.nextIndex()
	name, target := c.nextIndex()
	switch {
	case target == nil || target.Def.Name != name:
		return errAliasTarget
	case owner == nil:
		return c.addAlias(target, alias)
	case owner.Def.Name == alias:
		return search.Error("Alias conflicts with an existing index name")
	case !mayExist:
		return search.Error("Alias already exists")
	case owner.ID == target.ID:
		return nil
	}
	// Only the addition can reach a limit, so it comes first.
	if err := c.addAlias(target, alias); err != nil {
		return err
	}
	return c.removeAlias(owner, alias)
}

func aliasDelCommand(c *call) error {
	alias, owner := c.nextIndex()
	if owner == nil || owner.Def.Name == alias {
		return search.Error("Alias does not exist")
	}
	return c.replyOK(c.removeAlias(owner, alias))
}

func aliasListCommand(c *call) error {
	name, ix := c.nextIndex()
	if ix == nil || ix.Def.Name != name {
		return errAliasTarget
	}
	c.Out.Set(len(ix.Aliases))
	writeStrings(c.Out, ix.Aliases)
	return nil
}

func (c *call) addAlias(ix *index.Index, alias string) error {
	return c.db.SetAliases(ix, append(slices.Clone(ix.Aliases), alias))
}

func (c *call) removeAlias(ix *index.Index, alias string) error {
	return c.db.SetAliases(ix, slices.DeleteFunc(slices.Clone(ix.Aliases), func(a string) bool { return a == alias }))
}
