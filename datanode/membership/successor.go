package membership

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Successor returns the claim that RecordSuccessor has stored, or nil.
func (i *Identity) Successor() (*atollpb.HistoryClaim, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.record.Successor) == 0 {
		return nil, nil
	}
	claim := new(atollpb.HistoryClaim)
	if err := proto.Unmarshal(i.record.Successor, claim); err != nil {
		return nil, fmt.Errorf("%w: %w", errIdentity, err)
	}
	return claim, nil
}

// RecordSuccessor durably records the promoted lineage that has replaced the node's view. nil removes the record.
func (i *Identity) RecordSuccessor(claim *atollpb.HistoryClaim) error {
	encoded, err := proto.Marshal(claim)
	if err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if bytes.Equal(encoded, i.record.Successor) {
		return nil
	}
	next := i.record
	next.Successor = encoded
	if err := next.save(i.machine, i.dir); err != nil {
		return err
	}
	i.record.Successor = encoded
	return nil
}
