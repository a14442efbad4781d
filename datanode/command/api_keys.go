package command

import (
	"errors"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/internal/handler/browse"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// callExpectingSuccess is like call, but returns an error reply as a problem.
func (a *apiSession) callExpectingSuccess(args [][]byte) ([]byte, *apiProblem) {
	out, p := a.call(args)
	if p != nil || out[0] != '-' {
		return out, p
	}
	code, text, _ := strings.Cut(refusalText(out), " ")
	switch code {
	case "NOPERM":
		return nil, &apiProblem{adminapi.CodeForbidden, text}
	case "LIMIT":
		return nil, &apiProblem{adminapi.CodeTooMuch, "a limit was reached: " + text}
	case "TRYAGAIN", "LOADING", "BUSY", "NOREPLICAS", "READONLY":
		return nil, &apiProblem{adminapi.CodeUnavailable, text}
	}
	return nil, &apiProblem{adminapi.CodePrecondition, text} // A retry won't help, for example with damaged data.
}

// runAsReadCommand calls read in place of the function of a read command. That command determines the locks, and is what the
// statistics, MONITOR and the slow log show. read's result is charged as the command's reply. Its lookups count neither
// as hits and misses, nor as accesses for eviction. It may be called more than once.
func (a *apiSession) runAsReadCommand(args [][]byte, read func(*Ctx, *browse.Reader) ([]byte, error)) (result []byte, p *apiProblem) {
	var err error
	cmd := *find(a.ex.table.byName, args[0])
	cmd.access = accessNever
	cmd.Run = onSession(func(c *Ctx) {
		space := datatype.Space{Tx: c.Tx, DB: c.DB, Limits: a.ex.env.Data.SingleRowLimits(), Buf: new(datatype.Buffers)}
		result, err = read(c, &browse.Reader{
			Space: space, Namespace: a.r.GetNamespaceId(), Cursors: &a.ex.longCursors, Rules: c.Session.auth.grant.Rules, After: a.r.GetAfter(),
		})
		c.Out.Bulk(result)
	})
	a.s.fixedCommand = &cmd
	_, p = a.callExpectingSuccess(args)
	a.s.fixedCommand = nil
	switch {
	case p != nil:
		return nil, p
	case errors.Is(err, browse.ErrCursor):
		return nil, &apiProblem{adminapi.CodeInvalid, "after: " + err.Error()}
	case errors.Is(err, browse.ErrRules):
		return nil, &apiProblem{adminapi.CodeForbidden, err.Error()}
	case errors.Is(err, browse.ErrPattern):
		return nil, &apiProblem{adminapi.CodeInvalid, "pattern: " + err.Error()}
	case err != nil: // The key is missing. It is locked, so its type can't have changed.
		return nil, &apiProblem{adminapi.CodeNotFound, err.Error()}
	}
	return result, nil
}

// scanArgs returns the command that stands for a scan of the keys that the request selects.
func (a *apiSession) scanArgs() [][]byte {
	args := words("SCAN", []byte("0"), []byte("PREFIX"), a.r.GetSubject())
	if pattern := a.r.GetPattern(); len(pattern) > 0 {
		args = append(args, []byte("MATCH"), pattern)
	}
	return args
}

func (a *apiSession) selection() browse.Selection {
	return browse.Selection{Prefix: a.r.GetSubject(), Pattern: a.r.GetPattern(), Type: a.r.GetType()}
}

func (a *apiSession) readKeys() ([]byte, *apiProblem) {
	args, subject := a.scanArgs(), a.r.GetSubject()
	if a.r.GetOp() == atollpb.AccessOp_ACCESS_OP_GET_KEY {
		args = words("TYPE", subject)
	}
	return a.runAsReadCommand(args, func(c *Ctx, r *browse.Reader) ([]byte, error) {
		switch a.r.GetOp() {
		case atollpb.AccessOp_ACCESS_OP_GET_KEY:
			value, err := r.Value(subject)
			return encodeResult(value), err
		case atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS:
			return encodeResult(r.Largest(a.ctx)), nil
		case atollpb.AccessOp_ACCESS_OP_COUNT_KEYS:
			count, err := r.CountKeysPage(a.selection())
			return encodeResult(count), err
		}
		list, err := r.Keys(a.selection(), a.r.GetFolders())
		list.Databases = []adminapi.Database{}
		for db := range databases {
			switch keys := c.NS.DBCounters(db).Keys; {
			case keys <= 0:
			case list.Restricted:
				list.Databases = append(list.Databases, adminapi.Database{DB: uint32(db)})
			default:
				list.Databases = append(list.Databases, adminapi.Database{DB: uint32(db), Keys: uint64(keys)})
			}
		}
		return encodeResult(list), err
	})
}

// deleteKeys finds some of the keys that the request selects, and deletes them atomically with one UNLINK.
func (a *apiSession) deleteKeys() ([]byte, *apiProblem) {
	var names [][]byte
	var step adminapi.KeyCount
	_, p := a.runAsReadCommand(a.scanArgs(), func(_ *Ctx, r *browse.Reader) (_ []byte, err error) {
		names, step, err = r.KeysToDelete(a.selection())
		return nil, err
	})
	if p != nil || len(names) == 0 {
		return encodeResult(step), p
	}
	// The rates have admitted the step. If they could still refuse its second half, a namespace near its limit might
	// never complete a step.
	a.s.prepaid = true
	a.ex.chargeScriptCost(a.s, ScriptCost{Commands: 1, InBytes: uint64(argumentsSize(names, 0))})
	out, p := a.callExpectingSuccess(words("UNLINK", names...))
	if p != nil {
		return nil, p
	}
	step.Count, _ = strconv.ParseUint(strings.Trim(string(out), ":\r\n"), 10, 64) // UNLINK replies with an integer.
	return encodeResult(step), nil
}
