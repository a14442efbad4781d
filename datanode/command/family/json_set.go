package family

import (
	"cmp"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	errJSONNotRoot   = Error("ERR new objects must be created at the root")
	errJSONNotStatic = Error("Err wrong static path")
	errJSONNoElement = Error("ERR array index out of range")
)

// jsonWrite is one write of JSON.SET, JSON.MSET or JSON.MERGE.
type jsonWrite struct {
	path, value []byte
	nx, xx      bool
	merge       bool
	precision   jsondoc.Precision
}

func jsonSet(j *jsonCall) error   { return j.set(jsonWrite{}) }
func jsonMerge(j *jsonCall) error { return j.set(jsonWrite{merge: true}) }

func (j *jsonCall) set(w jsonWrite) error {
	w.path, w.value = j.Args[2], j.Args[3]
	if err := cmp.Or(j.parseSetOptions(&w), j.CheckTypeSupported(store.TypeJSON)); err != nil {
		return err
	}
	if err := j.open(j.Args[1]); err != nil {
		return err
	}
	text, err := j.applyWrite(j.doc.Text, &w)
	if text == nil {
		j.Out.Null()
		return err
	}
	j.Out.OK()
	return j.save(text, j.Spec.Name)
}

func (j *jsonCall) parseSetOptions(w *jsonWrite) error {
	for i := 4; i < len(j.Args); i++ {
		switch arg := j.Args[i]; {
		case !w.merge && !w.nx && !w.xx && (is(arg, "nx") || is(arg, "xx")):
			w.nx, w.xx = is(arg, "nx"), is(arg, "xx")
		case !is(arg, "format") && (w.merge || !is(arg, "fpha")):
			return ErrSyntax
		case i+1 == len(j.Args):
			return j.arityError()
		case is(arg, "format"):
			if i++; string(j.Args[i]) != "JSON" && string(j.Args[i]) != "STRING" {
				return Error("ERR wrong format")
			}
		default:
			if i++; !w.setPrecision(j.Args[i]) {
				return Error("ERR invalid FPHA type")
			}
		}
	}
	return nil
}

func (w *jsonWrite) setPrecision(arg []byte) bool {
	for p, name := range [...]string{jsondoc.FP16: "fp16", jsondoc.BF16: "bf16", jsondoc.FP32: "fp32", jsondoc.FP64: "fp64"} {
		if p != 0 && is(arg, name) {
			w.precision = jsondoc.Precision(p)
			return true
		}
	}
	return false
}

// applyWrite returns what a write makes of doc, which is nil for a missing key. It returns nil if the write doesn't apply.
func (j *jsonCall) applyWrite(doc jsondoc.Value, w *jsonWrite) (jsondoc.Value, error) {
	value, err := j.Compact(w.value)
	if err != nil {
		return nil, err
	}
	if w.precision != 0 {
		value = j.AppendRounded(nil, value, w.precision)
	}
	err = j.parsePath(w.path)
	switch root := err == nil && j.path.IsRoot(); {
	case doc == nil && w.xx, doc != nil && root && w.nx:
		return nil, nil
	case root && (doc == nil || !w.merge):
		return value, nil
	case doc == nil:
		return nil, errJSONNotRoot
	case err != nil:
		return nil, err
	}
	nodes := j.Select(&j.path, doc)
	switch {
	case len(nodes) > 0 && !w.nx:
		return j.replaceNodes(doc, nodes, value, w.merge), nil
	case w.xx:
		return nil, nil
	case !j.path.IsStatic():
		return nil, errJSONNotStatic
	case len(nodes) > 0:
		return nil, nil
	}
	parent, name := j.path.SplitLastStep()
	if name == nil {
		return nil, errJSONNoElement
	}
	nodes = j.Select(&parent, doc)
	return j.Rewrite(doc, nodes, jsondoc.Object, func(dst []byte, object jsondoc.Value, i int) []byte {
		checkJSONDepth(nodes[i], 1+j.Depth(value))
		return j.AppendContainerPlusItem(dst, object, name, value)
	}), nil
}

// replaceNodes returns a copy of doc in which value replaces the nodes, or is merged into them.
func (j *jsonCall) replaceNodes(doc jsondoc.Value, nodes []jsondoc.Node, value jsondoc.Value, merge bool) jsondoc.Value {
	if merge = merge && value.Is(jsondoc.Object); !merge {
		nodes = j.OutermostNodes(nodes)
	}
	depth := j.Depth(value)
	return j.Rewrite(doc, nodes, jsondoc.AnyKind, func(dst []byte, old jsondoc.Value, i int) []byte {
		if checkJSONDepth(nodes[i], depth); merge {
			return j.AppendMerged(dst, old, value)
		}
		return j.Append(dst, value)
	})
}

// checkJSONDepth aborts the command if a value with that depth doesn't fit in the place of n.
func checkJSONDepth(n jsondoc.Node, depth int) {
	if int(n.Depth)+depth > jsondoc.DepthMax {
		panic(jsondoc.Abort{Err: jsondoc.ErrDepth})
	}
}

// jsonDraft is a document that JSON.MSET is changing.
type jsonDraft struct {
	old     datatype.JSON
	text    jsondoc.Value
	changed bool
	charged int // The working memory that is freed when text is replaced.
	stored  bool
}

// applyWriteToDraft is like applyWrite. Redis checks every path before the first write, so a path that an earlier write has
// left without a match is no error.
func (j *jsonCall) applyWriteToDraft(d *jsonDraft, w *jsonWrite) (jsondoc.Value, error) {
	if d.changed {
		j.GrantStepsForBytes(len(d.text)) // Each write passes over the document again.
	}
	text, err := j.applyWrite(d.text, w)
	unmatched := errors.Is(err, errJSONNoElement) || errors.Is(err, errJSONNotStatic)
	if unmatched && d.changed && d.old.Text != nil && len(j.Select(&j.path, d.old.Text)) > 0 {
		return nil, nil
	}
	return text, err
}

// jsonMSet applies its writes in order to copies of the documents, and stores these only if none has failed. As in
// Redis, a path without a match is no failure: the other writes take effect, and the reply is nil.
func jsonMSet(j *jsonCall) error {
	if len(j.Args)%3 != 1 {
		return j.arityError()
	}
	if err := j.CheckTypeSupported(store.TypeJSON); err != nil {
		return err
	}
	const draftBytes = 256
	drafts, growth := make(map[string]*jsonDraft), 0
	applied := allocate[[]byte](j.Ctx, len(j.Args)/3)[:0] // The key of each write that has an effect.
	for i := 1; i < len(j.Args); i += 3 {
		d := drafts[string(j.Args[i])]
		if d == nil {
			if err := j.open(j.Args[i]); err != nil {
				return err
			}
			j.ChargeWorking(len(j.Args[i]) + draftBytes)
			d = &jsonDraft{old: j.doc, text: j.doc.Text}
			drafts[string(j.Args[i])] = d
		}
		before := j.Tx.WorkingBytes()
		text, err := j.applyWriteToDraft(d, &jsonWrite{path: j.Args[i+1], value: j.Args[i+2]})
		if err = cmp.Or(err, j.space.CheckJSONSize(len(d.text), len(text))); err != nil {
			return err
		}
		if text != nil {
			growth += len(text) - len(d.text)
			charged := min(j.Tx.WorkingBytes()-before, cap(text))
			j.Tx.ReleaseWorking(d.charged)
			d.text, d.changed, d.charged, applied = text, true, charged, append(applied, j.Args[i])
		}
	}
	if err := j.checkGrowth(growth); err != nil {
		return err
	}
	for _, key := range applied {
		if d := drafts[string(key)]; !d.stored {
			j.space.UpdateJSON(key, &d.old, d.text)
			d.stored = true
		}
		j.space.Notify("json.mset", key)
	}
	if len(applied) < len(j.Args)/3 {
		j.Out.Null()
	} else {
		j.Out.OK()
	}
	return nil
}

// jsonDel deletes the key too if it removes the last item of the document, as Redis does.
func jsonDel(j *jsonCall) error {
	nodes, err := j.findMatches(j.pathAt(2))
	if err != nil && !errors.Is(err, errJSONNoKey) {
		return err
	}
	nodes = j.OutermostNodes(nodes)
	if j.Out.Int(int64(len(nodes))); len(nodes) == 0 {
		return nil
	}
	if !j.path.IsRoot() {
		if text := j.Remove(j.doc.Text, nodes); !text.Empty() {
			return j.save(text, "json.del")
		}
	}
	j.space.DeleteKey(j.Args[1])
	j.space.Notify("json.del", j.Args[1])
	return nil
}

func jsonClear(j *jsonCall) error {
	if len(j.Args) > 3 {
		return j.arityError()
	}
	nodes, err := j.findMatches(j.pathAt(2))
	if err != nil {
		return err
	}
	nodes = j.OutermostNodes(slices.DeleteFunc(nodes, func(n jsondoc.Node) bool {
		if n.Value.Is(jsondoc.Numeric) {
			return j.Number(n.Value).Float == 0
		}
		return !n.Value.Is(jsondoc.Container) || n.Value.Empty()
	}))
	j.Out.Int(int64(len(nodes)))
	return j.save(j.Rewrite(j.doc.Text, nodes, jsondoc.AnyKind, func(dst []byte, old jsondoc.Value, _ int) []byte {
		if old.Is(jsondoc.Numeric) {
			return j.AppendByte(dst, '0')
		}
		return j.Append(dst, old[:1], old[len(old)-1:])
	}), "json.clear")
}

// save replaces the open document by text and records the event, unless text is nil or the reply has overflowed.
func (j *jsonCall) save(text jsondoc.Value, event string) error {
	if text == nil || j.Out.Overflowed() {
		return nil
	}
	before := len(j.doc.Text)
	if err := j.space.CheckJSONSize(before, len(text)); err != nil {
		return err
	}
	if err := j.checkGrowth(len(text) - before); err != nil {
		return err
	}
	j.space.UpdateJSON(j.Args[1], &j.doc, text)
	j.space.Notify(event, j.Args[1])
	return nil
}
