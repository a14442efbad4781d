package regions

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/simulation"
)

func TestMain(m *testing.M) {
	simulation.Main(m, simulation.Tiers{
		Quick: []string{
			"TestFailbackWithoutLoss/killed",
			"TestPromotion/servers_killed",
			"TestPromotionTakesTheNewest/view_and_log",
			"TestStandbyIsHiddenFromActiveClients",
			"TestSwitchUnderWrites/one-server",
		},
		Medium: []string{
			"TestConsoleOfAStandbyAlone/one-server,killed,restarted",
			"TestDryRunAgreesWithPromotion/the_server_frozen",
			"TestErrorsOfACutOffStandby/one-server",
			"TestBackupsAfterADrill/advice",
			"TestExportAfterPromotion/running",
			"TestFailbackAfterEvents/split",
			"TestFailbackAfterPartition/separate",
			"TestFailbackKeepsRevocations/data_nodes",
			"TestFailbackOfLostRecords/purge",
			"TestFailbackStopsOverAnyLink/meta-data",
			"TestFrozenRegion/one_server_frozen",
			"TestLockedOutTenant/one_server_rotated",
			"TestFullSyncHidesUncommittedWrites/restart",
			"TestLongLink/first_server_400ms",
			"TestLostRestoreAfterFailback/one_server_after_5s",
			"TestLostRestoreOfALostNamespace",
			"TestLostRestoreOfSeveralNodes/newest_last",
			"TestNarrowedAccessWhileCutOff/commands",
			"TestOlderDisks/before_a_switch,one_server,all,east",
			"TestPromotion/separate_cut",
			"TestPromotionAfterACrash/west-meta-1_made_the_plan",
			"TestPromotionAmidASwitch/west_add-voter",
			"TestPromotionCorners/amid_a_full_sync",
			"TestPromotionRefusals/nothing_changes",
			"TestPromotionTearsNoTransaction/100ms",
			"TestPromotionWithOneGroupBehind/open_move",
			"TestPromotionWithoutAStandby/west-data-2",
			"TestRecordsOfAPromotion/one-server",
			"TestRestoreAfterFork/failover_from_backups_with_a_gap",
			"TestRestoreAfterFork/promotion_from_saves",
			"TestStandbyDelaysNothing/1",
			"TestStandbyServesWhileCut/servers=false",
			"TestStatusOfAStandby/separate",
			"TestSuccession/restarted_standby/1",
			"TestSwitchContinuesAfterAFault/leader-killed,transfer",
			"TestSwitchIsAborted/primaries",
			"TestWritesOfAnUndoneSplitAreKept/group_1_behind",
		},
	})
}
