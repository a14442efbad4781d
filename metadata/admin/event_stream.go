package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

const (
	// streamsMax bounds the streams of one metadata node.
	streamsMax = 256
	// streamHeartbeat is how long a stream may be idle before its token is checked again and a heartbeat is sent.
	streamHeartbeat = 10 * time.Second
	// streamWait is how long a client may take to read one event.
	streamWait = 5 * time.Second
)

func (a *api) registerStreams(h huma.API) {
	a.registerStream(h, "/v1/watch", "watch", "Stream changed records as server-sent events named change, reset and heartbeat", a.changeEvents,
		adminapi.StateChange{})
	a.registerStream(h, "/v1/events", "events", "Stream audit records as server-sent events named audit, reset and heartbeat", a.auditEvents,
		adminapi.LabelledRecord{})
}

type streamInput struct {
	After       uint64 `query:"after" doc:"start the stream after this revision; if absent or 0, stream only future changes"`
	LastEventID string `header:"Last-Event-ID" doc:"id of the last event received; takes precedence over the after parameter"`
}

// event is one server-sent event.
type event struct {
	name string
	id   uint64 // revision after which a client would resume; 0 for none
	data any
}

// registerStream registers an operation that sends server-sent events. next returns the events after a revision, and
// the revision up to which they are complete. A reset event ends the stream.
func (a *api) registerStream(h huma.API, path, id, summary string, next func(uint64) ([]event, uint64), example any) {
	schema := h.OpenAPI().Components.Schemas
	data := &huma.Schema{OneOf: []*huma.Schema{
		huma.SchemaFromType(schema, reflect.TypeOf(example)), huma.SchemaFromType(schema, reflect.TypeFor[adminapi.Reset]()), huma.SchemaFromType(schema, reflect.TypeFor[adminapi.Heartbeat]()),
	}}
	op := operation(http.MethodGet, path, id, summary)
	op.Errors = append(op.Errors, http.StatusTooManyRequests)
	op.Responses = map[string]*huma.Response{"200": {
		Description: "an endless stream of events; each event's data has one of these schemas",
		Content:     map[string]*huma.MediaType{"text/event-stream": {Schema: data}},
	}}
	registerOperation(h, op, func(ctx context.Context, in *streamInput) (*huma.StreamResponse, error) {
		after := in.After
		if in.LastEventID != "" {
			var err error
			if after, err = strconv.ParseUint(in.LastEventID, 10, 64); err != nil {
				return nil, invalidAt("header.Last-Event-ID", "%q is not a revision: give the numeric id of an event", in.LastEventID)
			}
		}
		slot := a.streams.acquire(callerOf(ctx).uniqueID())
		if slot == nil {
			return nil, newProblem(adminapi.CodeTooMuch, "this node has reached its maximum of %d open streams, and this token already uses its fair share of them: close a stream, "+
				"or use another metadata node", streamsMax)
		}
		if after == 0 {
			// This node's state may be older than the state that the caller has already seen.
			after = max(a.Consensus.State().Revision(), callerOf(ctx).state.Revision())
		}
		return &huma.StreamResponse{Body: func(h huma.Context) {
			defer a.streams.release(slot)
			a.serveStream(h, callerOf(ctx), slot.evicted, after, next)
		}}, nil
	})
}

// serveStream sends events until the client disconnects, the client's token becomes invalid, or the node stops. It also
// returns when evicted is closed, because the stream's slot was given to another client.
func (a *api) serveStream(h huma.Context, c caller, evicted <-chan struct{}, after uint64, next func(uint64) ([]event, uint64)) {
	h.SetHeader("Content-Type", "text/event-stream")
	w, ok := h.BodyWriter().(http.ResponseWriter)
	if !ok {
		return // can't happen with Huma's net/http adapter
	}
	control := http.NewResponseController(w)
	for {
		changed := a.Consensus.Feed().Changed()
		events, to := next(after)
		// checked in every iteration, since a busy stream never reaches the heartbeat
		if streamEnded(h.Context(), evicted) || !a.tokenStillValid(c) {
			return
		}
		if err := writeEvents(w, control, events); err != nil || len(events) > 0 && events[len(events)-1].name == "reset" {
			return
		}
		if after = to; len(events) > 0 {
			continue
		}
		select {
		case <-changed:
		case <-time.After(streamHeartbeat):
			if !a.tokenStillValid(c) {
				return
			}
			beat := event{name: "heartbeat", data: adminapi.Heartbeat{Revision: a.Consensus.State().Revision()}}
			if writeEvents(w, control, []event{beat}) != nil {
				return
			}
		case <-stopping(h.Context()):
			return
		case <-evicted:
			return
		case <-h.Context().Done():
			return
		}
	}
}

// streamEnded reports whether the client has disconnected, the stream was evicted to make room for another client, or
// the server is shutting down.
func streamEnded(ctx context.Context, evicted <-chan struct{}) bool {
	select {
	case <-evicted:
		return true
	case <-stopping(ctx):
		return true
	case <-ctx.Done():
		return true
	default:
		return false
	}
}

func writeEvents(w http.ResponseWriter, control *http.ResponseController, events []event) error {
	wait := func() error { return control.SetWriteDeadline(time.Now().Add(streamWait)) }
	if err := wait(); err != nil {
		return err
	}
	for _, e := range events {
		data, err := json.Marshal(e.data)
		if err != nil {
			return err
		}
		id := ""
		if e.id > 0 {
			id = fmt.Sprintf("id: %d\n", e.id)
		}
		if err := wait(); err != nil { // extend the deadline for each event, since a backlog may be megabytes
			return err
		}
		if _, err := fmt.Fprintf(w, "event: %s\n%sdata: %s\n\n", e.name, id, data); err != nil {
			return err
		}
	}
	return control.Flush() // also sends the headers if there is no event yet
}

// changeEvents returns an event for each metadata change after a revision. If some of those changes are no longer buffered,
// it returns a reset event, which tells the client to list the records again.
func (a *api) changeEvents(after uint64) ([]event, uint64) {
	deltas, ok := a.Consensus.Feed().Since(after)
	state := a.Consensus.State()
	if !ok {
		return []event{{"reset", 0, adminapi.Reset{Revision: state.Revision()}}}, after
	}
	var events []event
	for _, d := range deltas {
		events = append(events, event{"change", d.Revision, changeJSON(state, d)})
		after = d.Revision
	}
	return events, after
}

// changeJSON converts a delta to its API form. If a token's namespace has been purged since, its name is empty.
func changeJSON(state *raftfsm.State, d *atollpb.ViewFrame) adminapi.StateChange {
	out := adminapi.StateChange{
		FromRevision: d.FromRevision, Revision: d.Revision,
		RemovedNamespaces: d.RemovedNamespaces, RemovedTokens: d.RemovedTokens, RemovedNodes: d.RemovedNodes, RemovedGroups: d.RemovedGroups,
	}
	for _, n := range d.Namespaces {
		if n.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			out.Namespaces = append(out.Namespaces, namespaceJSON(n))
		} else {
			out.RemovedNamespaces = append(out.RemovedNamespaces, n.Id)
		}
	}
	for _, t := range d.Tokens {
		out.Tokens = append(out.Tokens, tokenJSON(t, state.Namespace(t.NamespaceId).GetName()))
	}
	for _, n := range d.Nodes {
		out.Nodes = append(out.Nodes, nodeJSON(n))
	}
	for _, g := range d.Groups {
		out.Groups = append(out.Groups, groupJSON(g))
	}
	return out
}

// auditEvents returns an event for each audit record after a revision. If some of those records have been dropped, it
// returns a reset event, which ends the stream.
func (a *api) auditEvents(after uint64) ([]event, uint64) {
	state := a.Consensus.State()
	labels := &tokenLabels{state: state}
	var events []event
	for r := range state.Audit(after) {
		if len(events) == 0 && missed(state, after, r) {
			return []event{{"reset", 0, adminapi.Reset{Revision: state.Revision()}}}, after
		}
		events = append(events, event{"audit", r.Revision, adminapi.Label(*r, labels.labelOf)})
		after = r.Revision
	}
	return events, after
}

// missed reports whether the audit log may have dropped records that are newer than the revision after and older than
// the record first.
func missed(state *raftfsm.State, after uint64, first *audit.Record) bool {
	for oldest := range state.Audit(0) {
		return oldest.Revision > after && first.Previous != ""
	}
	return false
}
