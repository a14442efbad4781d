package raftfsm

import "github.com/atolldb/atoll/rpc/atollpb"

// GroupID is the id of the first group.
//
// Deprecated: Take a group's id from its record.
const GroupID = 1

// ValidateDurability checks that a durability is known. Unspecified stands for async.
//
// Deprecated: Commands check their durability when they are applied, since it depends on the format version.
func ValidateDurability(d atollpb.Durability) *Error {
	if _, known := atollpb.Durability_name[int32(d)]; !known {
		return refuse(CodeInvalid, "durability", "durability %d is unknown: use async, local, replicated or durable", d)
	}
	return nil
}
