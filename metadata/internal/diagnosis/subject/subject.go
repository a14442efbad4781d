// Package subject names what a problem of the cluster concerns.
//
// The diagnosis decides by Refs. The admin API has only their text, in adminapi.ClusterProblem.Subject, so its clients have to
// decode that. String and Parse are the only code that knows the wording, which released clients rely on.
package subject

import (
	"fmt"
	"strconv"
	"strings"
)

// Kind is the type of thing that a problem concerns.
type Kind int

// The kinds. Each has a function that returns its Ref.
const (
	KindCluster Kind = iota
	KindDataNode
	KindMetadataNode
	KindRegion
	KindGroup
	KindNamespace
	KindShard
	KindBackups
	KindGroupBackups
)

// Ref identifies a subject. Refs are equal if they name the same one.
type Ref struct {
	Kind Kind
	Name string // The id of a node, or the name of a region or a namespace. It has no spaces.
	ID   uint64 // The id of a group or a shard.
}

// Cluster refers to the whole cluster. It is the zero Ref.
func Cluster() Ref { return Ref{} }

// DataNode refers to a data node.
func DataNode(id string) Ref { return Ref{Kind: KindDataNode, Name: id} }

// MetadataNode refers to a metadata node.
func MetadataNode(id string) Ref { return Ref{Kind: KindMetadataNode, Name: id} }

// Region refers to a region.
func Region(name string) Ref { return Ref{Kind: KindRegion, Name: name} }

// Group refers to a replication group.
func Group(id uint32) Ref { return Ref{Kind: KindGroup, ID: uint64(id)} }

// Namespace refers to a whole namespace.
func Namespace(name string) Ref { return Ref{Kind: KindNamespace, Name: name} }

// Shard refers to one shard of a namespace.
func Shard(namespace string, id uint64) Ref { return Ref{Kind: KindShard, Name: namespace, ID: id} }

// Backups refers to the backups of a cluster with one group.
func Backups() Ref { return Ref{Kind: KindBackups} }

// GroupBackups refers to the backups of one of several groups.
func GroupBackups(id uint32) Ref { return Ref{Kind: KindGroupBackups, ID: uint64(id)} }

// IsNode reports whether the subject is a data node or a metadata node.
func (r Ref) IsNode() bool { return r.Kind == KindDataNode || r.Kind == KindMetadataNode }

// String returns the subject as the admin API shows it. That is "" for the whole cluster.
func (r Ref) String() string {
	switch r.Kind {
	case KindDataNode:
		return "node " + r.Name
	case KindMetadataNode:
		return "metadata node " + r.Name
	case KindRegion:
		return "region " + r.Name
	case KindGroup:
		return fmt.Sprintf("group %d", r.ID)
	case KindNamespace:
		return "namespace " + r.Name
	case KindShard:
		return fmt.Sprintf("namespace %s shard %d", r.Name, r.ID)
	case KindBackups:
		return "backups"
	case KindGroupBackups:
		return fmt.Sprintf("backups of group %d", r.ID)
	}
	return ""
}

// Parse is the inverse of String. It returns the zero Ref for any other text.
func Parse(text string) Ref {
	words := strings.Split(text, " ")
	last := words[len(words)-1]
	id, _ := strconv.ParseUint(last, 10, 64) // If it is no number, the text differs from that of every Ref with an ID.
	candidates := []Ref{
		DataNode(last), MetadataNode(last), Region(last), Namespace(last), Backups(),
		{Kind: KindGroup, ID: id}, {Kind: KindGroupBackups, ID: id},
	}
	if len(words) > 1 {
		candidates = append(candidates, Shard(words[1], id))
	}
	for _, candidate := range candidates {
		if candidate.String() == text {
			return candidate
		}
	}
	return Ref{}
}
