package acl

import (
	"slices"
	"strings"
)

// absentNames has the commands, subcommands and categories of Redis, its modules and its relatives that Atoll lacked before feature.AbsentCommandRules.
// It also has the commands that Atoll has added since.
// Denying one is harmless. They are listed so that a mistyped denial is still refused. A name stays here when Atoll gains it.
var absentNames = strings.Fields(`
	@array @cms @cuckoo @topk @vectorset

	lolwut migrate restore-asking sflush trimslots xcfgset xidmprecord clusterx
	arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring arscan arseek arset
	backup backup|abort backup|cleanup backup|help backup|list backup|seal backup|start backup|status
	changes changes|head changes|help changes|read
	client|import-source
	cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports
	cluster|countkeysinslot cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslot cluster|flushslots cluster|forget
	cluster|getkeysinslot cluster|getslotmigrations cluster|links cluster|meet cluster|migrateslots cluster|migration cluster|replicate
	cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|slot-stats cluster|syncslots
	commandlog commandlog|get commandlog|help commandlog|len commandlog|reset
	hotkeys hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop
	module|load module|loadex module|unload
	sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache sentinel|is-master-down-by-addr
	sentinel|monitor sentinel|pending-scripts sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure

	cf.add cf.addnx cf.compact cf.count cf.debug cf.del cf.exists cf.info cf.insert cf.insertnx cf.loadchunk cf.mexists cf.reserve cf.scandump
	cms.incrby cms.info cms.initbydim cms.initbyprob cms.merge cms.query
	topk.add topk.count topk.incrby topk.info topk.list topk.query topk.reserve
	vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
	ft.add ft.cursor|gc ft.debug ft.del ft.dictadd ft.dictdel ft.dictdump ft.get ft.hybrid ft.mget ft.profile ft.safeadd ft.spellcheck
	ft.sugadd ft.sugdel ft.sugget ft.suglen ft.synadd ft.syndump ft.synupdate
	ft._aliasaddifnx ft._aliasdelifx ft._alterifnx ft._createifnx ft._dropifx ft._dropindexifx _ft.config _ft.debug
	search.clusterinfo search.clusterrefresh search.clusterset timeseries.clusterset timeseries.refreshcluster
`)

// FirstAbsent returns the first of the valid rules that needs feature.AbsentCommandRules, or "".
func FirstAbsent(rules string) string {
	for rule := range strings.FieldsSeq(strings.ToLower(rules)) {
		if strings.ContainsAny(rule[:1], "+-") && slices.Contains(absentNames, rule[1:]) {
			return rule
		}
	}
	return ""
}
