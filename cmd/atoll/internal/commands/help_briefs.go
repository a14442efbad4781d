package commands

import "github.com/atolldb/atoll/cmd/atoll/internal/help"

// briefs returns what --help shows of each command, by command path: what most people use. A command without a row shows its whole
// description, and all its own flags and subcommands. A paragraph that warns of a loss must stay.
func briefs() map[string]help.Brief {
	return map[string]help.Brief{
		"atoll":  {Commands: "server data meta ns token top status console node group upgrade login cli backup import export"},
		"data":   {Flags: "group"},
		"server": {Paragraphs: 1},

		"ns":          {Commands: "create list show update apply suspend resume delete restore undelete unflush move"},
		"ns create":   {Flags: "durability eviction label limit secret"},
		"ns update":   {Flags: "durability eviction label limit"},
		"ns apply":    {Paragraphs: 3},
		"ns clone":    {Flags: "only"},
		"ns restore":  {Paragraphs: 3, Flags: "at into only yes"},
		"ns undelete": {Flags: "as"},
		"ns move":     {Paragraphs: 1, Flags: "cancel dry-run force rate to"},
		"ns reshard":  {Paragraphs: 2, Flags: "cancel dry-run rate shards yes"},

		"token":        {Commands: "create list rotate revoke"},
		"token create": {Flags: "label role rules ttl"},
		"top":          {Paragraphs: 2},
		"cli":          {Paragraphs: 1, Flags: "namespace write"},

		"node":            {Commands: "list show invite drain remove"},
		"group evacuate":  {Paragraphs: 1, Flags: "dry-run rate undo"},
		"cluster balance": {Paragraphs: 2, Flags: "dry-run moves-max rate"},
		"meta":            {Commands: "list remove backup"},
		"meta restore":    {Flags: "config data-dir node-id backup-key-file backup-credentials backup-access-key backup-secret-key-file"},
		"audit list":      {Flags: "action actor last namespace since"},

		"backup":          {Commands: "schedule run list verify restore"},
		"backup schedule": {Paragraphs: 1, Flags: "every keep keep-daily keep-weekly meta-key-file off to"},
		"backup fetch":    {Flags: "at group name backup-key-file backup-credentials backup-access-key backup-secret-key-file"},
		"backup restore":  {Flags: "at data-dir dry-run meta-dir node-id backup-key-file backup-credentials backup-access-key backup-secret-key-file"},
		"import":          {Paragraphs: 4, Flags: "dry-run into map replace source-password-file verify"},
		"export":          {Paragraphs: 2, Flags: "dry-run finish rdb target-password-file to verify"},
		"lost show":       {Paragraphs: 1},
		"lost restore":    {Paragraphs: 3},
		"bench":           {Flags: "a a-token b connections keys pipelines requests rounds workloads"},
	}
}
