package forward

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// noSlotBackoff is how long a replica asks for no write stream after its primary has had no room for one.
const noSlotBackoff = time.Second

// OpenWriteStream implements command.Config.OpenWriteStream.
func (c *Client) OpenWriteStream(ctx context.Context, from command.ForwardOrigin) (*writestream.Stream, error) {
	to, err := c.currentPrimary()
	if err != nil {
		return nil, err
	}
	if at := to.noSlotAt.Load(); at != nil && time.Since(*at) < noSlotBackoff {
		return nil, writestream.ErrNoSlot
	}
	ctx, cancel := to.contextUntilReplaced(ctx)
	defer cancel(nil)
	session := &atollpb.HandoffSession{
		TokenId: from.TokenID, RemoteAddr: from.Client.GetAddr(), Forwarded: &atollpb.ForwardedWrites{NamespaceId: from.NamespaceID},
	}
	stream, peer, err := c.cfg.OpenStream(ctx, to.view, to.id, session)
	if errors.Is(err, writestream.ErrNoSlot) {
		to.noSlotAt.Store(new(time.Now()))
	}
	if errors.Is(err, handoff.ErrViewBehind) {
		return nil, &writestream.Ended{Refused: refusedViewBehind}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return writestream.New(stream, &streamPrimary{client: c, to: to, peer: peer}), nil
}

// streamPrimary implements writestream.Primary.
type streamPrimary struct {
	client *Client
	to     target
	peer   *handoff.Peer
}

func (p *streamPrimary) Usable() bool {
	return p.client.cfg.Views.Current() == p.to.view && !p.client.cfg.Silent(p.to.id)
}

func (p *streamPrimary) Answered() error {
	p.to.alive.answers.Add(1)
	return p.peer.Check()
}

func (p *streamPrimary) Watch(ctx context.Context, silenceMax time.Duration) (watched context.Context, stop func()) {
	ctx, cancel := p.to.contextUntilReplaced(ctx)
	stopProbing := p.client.watchPrimary(&p.to, silenceMax, cancel)
	return ctx, func() {
		stopProbing()
		cancel(nil)
	}
}
