package searchcmd

import (
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// The document commands of RediSearch 1. As in Redis, they are forms of HSET, DEL and HGETALL, and an index takes a key only if it
// has one of its prefixes.

// addRequest is the arguments of FT.ADD after its key.
type addRequest struct {
	replace, partial, noCreate bool
	condition                  *expr.Expr // Of IF, or nil.
	pairs                      [][]byte   // Fields and their values.
	special                    [][]byte   // Likewise, for the score, the language and the payload.
}

// keys gives access to the keys of the command's database.
func (c *call) keys() datatype.Space {
	return datatype.Space{
		Tx: c.Tx, DB: c.DB, Limits: c.Env.SingleRowLimits(), Buf: new(datatype.Buffers),
		Quota: c.Quota, Events: c.Events, Longest: c.Longest, Format: c.Format,
	}
}

func addCommand(c *call) error {
	_, ix := c.nextIndex()
	if ix == nil {
		return errUnknownIndex
	}
	if ix.Def.JSON {
		return search.Error("FT.ADD writes hashes, which an index ON JSON doesn't cover: use JSON.SET")
	}
	key, keys := c.args.Bytes("key"), c.keys()
	r := c.parseAdd(ix.Def)
	hash, err := keys.Hash(key)
	switch {
	case err != nil:
		return search.Error("Invalid Redis key")
	case hash.Empty() && r.noCreate:
		return search.Error("Document does not exist")
	case hash.Empty():
	case !r.replace:
		return search.Error("Document already exists")
	case r.condition != nil && !ix.Satisfies(c.meter, r.condition, key, c.db.Read(ix).Load(key)):
		c.Out.SimpleString("NOADD")
		return nil
	case !r.partial:
		keys.DeleteKeyAndNotify(key)
	}
	return c.replyOK(r.write(keys, key))
}

func (r *addRequest) write(keys datatype.Space, key []byte) error {
	hash, err := keys.Hash(key)
	if err != nil || len(r.pairs)+len(r.special) == 0 {
		return err
	}
	for _, pairs := range [...][][]byte{r.pairs, r.special} {
		for pair := range slices.Chunk(pairs, 2) {
			hash.Set(pair[0], pair[1])
		}
	}
	hash.SaveAndNotify("hset")
	return nil
}

func (c *call) parseAdd(def *schema.Index) (r addRequest) {
	a, special := &c.args, def.Special()
	scoreText := a.Bytes("score")
	score, ok := datatype.ParseFloat(scoreText)
	if !ok || score < 0 || score > 1 {
		search.Abort(search.Error("Score must be between 0 and 1"))
	}
	var language, payload []byte
	for !a.Accept("FIELDS") {
		c.meter.Spend(1)
		switch {
		case !a.More():
			search.Abort(search.Error("No field list found"))
		case a.Accept("REPLACE"):
			r.replace = true
		case a.Accept("PARTIAL"):
			r.partial = true
		case a.Accept("NOCREATE"):
			r.noCreate = true
		case a.Accept("LANGUAGE"):
			language = []byte(c.nextName("LANGUAGE"))
		case a.Accept("PAYLOAD"):
			payload = a.Bytes("PAYLOAD")
		case a.Accept("IF"):
			r.condition = c.parseCondition(a.Text("IF"))
		default:
			search.Abort(search.Errorf("Unknown keyword `%.100s` provided", a.Rest[0]))
		}
	}
	r.pairs = a.Rest
	if len(r.pairs)%2 != 0 || len(r.pairs) == 0 && !r.partial {
		search.Abort(search.Error("Fields must be specified in FIELD VALUE pairs"))
	}
	if language != nil && !analysis.IsLanguage(string(language)) {
		search.Abort(search.Error("Unsupported language"))
	}
	if score != def.Score || r.partial && special.Score != "" {
		r.addSpecial("SCORE_FIELD", special.Score, scoreText)
	}
	r.addSpecial("LANGUAGE_FIELD", special.Language, language)
	r.addSpecial("PAYLOAD_FIELD", special.Payload, payload)
	return r
}

// addSpecial adds a value, unless it is nil. option is the option of FT.CREATE that names its field.
func (r *addRequest) addSpecial(option, field string, value []byte) {
	if value == nil {
		return
	}
	if field == "" {
		search.Abort(search.Errorf("The index has index_format 4 and no %s: create it again with that option", option))
	}
	r.special = append(r.special, []byte(field), value)
}

func (c *call) parseCondition(text string) *expr.Expr {
	condition, err := expr.ParseCondition(text)
	if err != nil {
		search.Abort(err)
	}
	c.meter.ChargeWorking(condition.Size())
	return condition
}

func delCommand(c *call) error {
	if _, ix := c.nextIndex(); ix == nil {
		return errUnknownIndexCapital
	}
	key := c.args.Bytes("key")
	c.args.Accept("DD") // The key is always deleted.
	if c.args.More() {
		return search.Error("Unknown argument")
	}
	if c.keys().DeleteKeyAndNotify(key) {
		c.Out.Int(1)
	} else {
		c.Out.Int(0)
	}
	return nil
}

func multiGetCommand(c *call) error {
	c.Out.Array(len(c.Args) - 2)
	return getCommand(c)
}

func getCommand(c *call) error {
	_, ix := c.nextIndex()
	if ix == nil {
		return errUnknownIndexCapital
	}
	if ix.Def.JSON {
		return search.Error("FT.GET and FT.MGET read hashes, which an index ON JSON doesn't cover: use JSON.GET")
	}
	reader := c.db.Read(ix)
	for _, key := range c.args.Rest {
		c.replyDocument(reader, key)
	}
	return nil
}

func (c *call) replyDocument(reader *index.Reader, key []byte) {
	if !c.Out.Overflowed() {
		if d := reader.LoadIndexed(key); d != nil {
			m := beginMap(c.Out)
			m.hashFields(reader.Def, d, func(_, value []byte) ([]byte, bool) { return value, true })
			insertHeader(c.Out, m.start, c.Out.Array, 2*m.entries)
			return
		}
	}
	c.Out.Null()
}
