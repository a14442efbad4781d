package exporter

import (
	"context"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// identity says whose export a target holds.
type identity struct {
	Source string `json:"source"` // See follow.Identify.
	// Origin, unlike Source, stays the same when a region is promoted. LineageBeganMS grows then. Earlier releases have neither.
	Origin         string  `json:"origin,omitempty"`
	LineageBeganMS int64   `json:"history_ms,omitempty"`
	Databases      mapping `json:"databases,omitempty"`
}

// isSameNamespace reports whether an export of the namespace with this identity may go on from one of earlier. A region that has been
// replaced may not go on from its successor.
func (i identity) isSameNamespace(earlier identity) bool {
	return i.Source == earlier.Source || i.Origin != "" && i.Origin == earlier.Origin && i.LineageBeganMS >= earlier.LineageBeganMS
}

func (i identity) continues(earlier identity) bool {
	return i.isSameNamespace(earlier) && i.Databases == earlier.Databases
}

// readIdentity returns no Source if the server isn't an Atoll with a feed of changes.
func (c *Config) readIdentity(ctx context.Context) (identity, error) {
	conn, err := c.Dial(ctx)
	if err != nil {
		return identity{}, err
	}
	defer func() { _ = conn.Close() }()
	info, err := scan.ReadInfo(ctx, conn)
	if importer.Refused(err) {
		return identity{}, nil
	}
	began, _ := strconv.ParseInt(info["namespace_history_began_ms"], 10, 64)
	return identity{Source: info["namespace_uid"], Origin: info["namespace_origin"], LineageBeganMS: began, Databases: mappingOf(c.Databases)}, err
}

// FindUnfinished returns the index of the first of several targets that holds an unfinished export of the namespace, or -1. It ignores
// Config.To.
func (c *Config) FindUnfinished(ctx context.Context, targets []importer.Address) (int, error) {
	source, err := c.readIdentity(ctx)
	if err != nil {
		return -1, fmt.Errorf("connect to the namespace: %w", err)
	}
	for i, to := range targets {
		conn, err := to.Dial(ctx)
		if err != nil {
			return -1, fmt.Errorf("connect to the target: %w", err)
		}
		text, err := (&node{address: to, conn: conn}).text(ctx, "GET", ownerKey)
		_ = conn.Close()
		if err != nil {
			return -1, err
		}
		if found := decodeOwner([]byte(text)); found.Run != 0 && source.isSameNamespace(found.identity) {
			return i, nil
		}
	}
	return -1, nil
}

// followPromotion handles the error with which the follower has found another namespace at its address. If that is the same
// namespace in a promoted region, the export adopts it. The checkpoints don't fit it, so all keys are copied again.
func (t *target) followPromotion(ctx context.Context, cause error) error {
	var now identity
	err := t.retrySource(ctx, func() (err error) {
		now, err = t.readIdentity(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if !now.continues(t.owner.identity) {
		return cause
	}
	t.Log.Warn("another region has taken over the namespace, so all keys are copied again")
	t.owner.identity = now
	return scan.Wait(ctx, retryEvery)
}
