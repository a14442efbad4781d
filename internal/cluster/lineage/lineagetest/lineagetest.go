// Package lineagetest builds states of the metadata for tests, from a short notation.
package lineagetest

import (
	"fmt"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// View returns a full view that has only the cluster's record. "a1-10 b12-20" is a state with two segments: a has the revisions
// 1 to 10, and b has 12 to 20. Later letters have begun later. R and S begin with a restore, V with a recovery, and P with a
// partial recovery. M and N begin with a promotion.
func View(state string) *atollpb.ViewFrame {
	causes := map[rune]atollpb.SegmentCause{
		'R': lineage.Restore, 'S': lineage.Restore, 'V': lineage.Recovery, 'P': lineage.PartialRecovery, 'M': lineage.Promotion, 'N': lineage.Promotion,
	}
	cluster := &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "first", Lineage: &atollpb.Lineage{BeganRevision: 1}}
	view := &atollpb.ViewFrame{Full: true, Last: true, Cluster: cluster}
	for word := range strings.FieldsSeq(state) {
		var letter rune
		var first, last uint64
		if _, err := fmt.Sscanf(word, "%c%d-%d", &letter, &first, &last); err != nil {
			panic(err)
		}
		segment := &atollpb.Segment{Id: uint64(letter), AfterRevision: view.Revision, FirstRevision: first, BeganMs: int64(letter), Cause: causes[letter]}
		if view.Revision == 0 {
			segment.AfterRevision = first - 1
		}
		if segment.Cause != lineage.Election {
			cluster.MetadataHistoryId = string(letter)
			cluster.Lineage.BeganRevision = first
			cluster.Lineage.BeganMs = segment.BeganMs
		}
		switch segment.Cause {
		case lineage.Promotion:
			cluster.Lineage.PromotionId = cluster.MetadataHistoryId
			cluster.Lineage.RaftLogId = cluster.MetadataHistoryId
		case lineage.Restore:
			cluster.Lineage.PromotionId = ""
			cluster.Lineage.RaftLogId = ""
		}
		cluster.Lineage.Segments = append(cluster.Lineage.Segments, segment)
		view.Revision = last
	}
	return view
}

// Claim returns a data node's claim for a state in the notation of View.
func Claim(state string) *lineage.Claim {
	view := View(state)
	return lineage.Of(view.Cluster, view.Revision)
}
