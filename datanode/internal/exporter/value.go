package exporter

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// batchedBytesMax bounds the dump and the commands of a value that shares a batch.
const batchedBytesMax = 512 << 10

// The parts of a value that a target may lose.
const (
	lostFieldExpiries = "expiry times of a hash's fields, which the target lacks"
	lostHyperLogLog   = "HyperLogLog, which Kvrocks stores as a string that it can't count"
)

// emitFunc receives a command.
type emitFunc func(args ...string) error

// encoding says how the values of a type get to a target.
type encoding struct {
	probe     string // A command that shows that a server has the type, unless all have it.
	atollDump bool   // Only Atoll can restore the type's dump.
	// build emits commands that create the value at a key that doesn't exist. It is nil if only RESTORE can.
	build func(s *server, v *value, key string, emit emitFunc) error
	// commands are those that build may emit, unless the export needs them anyway.
	commands []string
}

var encodings = [keytype.End]encoding{
	keytype.String: {build: (*server).buildString, commands: []string{"APPEND"}},
	keytype.Hash:   {build: (*server).buildFromPieces, commands: []string{"HPEXPIREAT"}},
	keytype.ZSet:   {build: (*server).buildFromPieces, commands: []string{"ZADD"}},
	keytype.List:   {build: (*server).buildFromPieces, commands: []string{"RPUSH"}},
	keytype.Set:    {build: (*server).buildFromPieces, commands: []string{"SADD"}},
	keytype.Stream: {
		probe: "XADD", build: (*server).buildStream,
		commands: []string{"XADD", "XDEL", "XSETID", "XGROUP CREATE", "XGROUP CREATECONSUMER", "XGROUP SETID", "XCLAIM", "XREADGROUP"},
	},
	keytype.JSON: {probe: "JSON.SET", build: (*server).buildFromPieces, commands: []string{"JSON.SET"}},
	// The filters of Kvrocks and Valkey hash differently.
	keytype.Bloom:      {probe: "BF.LOADCHUNK", build: (*server).buildFromPieces, commands: []string{"BF.LOADCHUNK"}},
	keytype.TimeSeries: {probe: "TS.MADD", build: (*server).buildSeries, commands: []string{"TS.CREATE", "TS.MADD", "TS.ALTER"}},
	keytype.TDigest:    {probe: "TDIGEST.ADD"},
	keytype.SortedInt:  {probe: "SIADD", atollDump: true, build: (*server).buildFromPieces, commands: []string{"SIADD", "SADD"}},
}

// value is a dump of the source.
type value struct {
	kind     keytype.Type
	form     byte
	body     []byte
	expireMS int64
	large    bool // It is too large for one command.
	restore  bool // It is sent as one RESTORE.
	linked   bool // It is a time series at either end of a compaction rule.
	// mayBeBitmap means that the target has yet to be asked whether it has a bitmap at the key, and bitmap that it has.
	mayBeBitmap, bitmap bool
}

// clone returns a value that doesn't refer to the reader's buffer.
func (v *value) clone() *value {
	clone := *v
	clone.body = bytes.Clone(v.body)
	return &clone
}

func (v *value) isSentAlone() bool { return v.large || len(v.body) > batchedBytesMax }

func (v *value) hasFieldExpiries() bool { return rdb.Type(v.form).Layout().TTL != rdb.NoTTL }

// text returns the content of a string.
func (v *value) text() ([]byte, error) {
	decoder := rdb.NewDecoder(v.body, datatype.ErrDump)
	text, ok := decoder.EncodedString().AppendTo(nil)
	if !ok {
		return nil, datatype.ErrDump
	}
	return text, decoder.Err
}

// plan decides how a value is written, and what is lost of it. The result refers to the value's body.
func (s *server) plan(from *importer.Value) *write {
	w := &write{dbKey: dbKey{from.DB, string(from.Key)}}
	dump, err := datatype.OpenValue(from.Form, from.Body, rdb.Redis)
	kind := dump.Type()
	takes := s.types[kind]
	switch {
	case err != nil:
		w.entry.Omitted = "value of a type that this version of the program doesn't know"
	case s.routes[from.DB] == nowhere && s.mapped:
		w.entry.Omitted = fmt.Sprintf("key in database %d, which --map doesn't name", from.DB)
	case s.routes[from.DB] == nowhere && s.deniesSelect:
		w.entry.Omitted = deniedKind(fmt.Sprint("key in database ", from.DB), "SELECT")
	case s.routes[from.DB] == nowhere:
		w.entry.Omitted = fmt.Sprintf("key in database %d, which the target lacks", from.DB)
	case takes.restore || takes.commands:
	case kind == keytype.SortedInt:
		w.entry.Converted = "sorted integers as set"
	default:
		w.entry.Omitted = kind.Info().Noun + ", which the target can't load"
	}
	if w.entry.Omitted != "" {
		return w
	}
	v := &value{kind: kind, form: from.Form, body: from.Body, expireMS: from.ExpireMS, large: dump.NeedsSplit()}
	v.restore = takes.restore && (!v.large || !takes.commands)
	w.value = v
	switch {
	case v.hasFieldExpiries():
		v.restore = false // Redis and Valkey use the same RDB type for different encodings.
		if !s.fieldExpiry {
			w.entry.Lost = []string{lostFieldExpiries}
		}
	case kind == keytype.Stream && v.form != rdb.TypeStream7:
		v.restore = false // The source has refused DUMP, and the reader's own encoding is meant for Atoll.
	case kind == keytype.TimeSeries:
		s.planSeries(w)
	case kind == keytype.String && s.kvrocks:
		if text, _ := v.text(); isHyperLogLog(text) { // Encoding reports a malformed dump.
			w.entry.Lost = []string{lostHyperLogLog}
		} else {
			s.planBitmap(w, text)
		}
	}
	s.avoidDenied(w)
	return w
}

// isHyperLogLog recognizes the header of the dense and the sparse encoding.
func isHyperLogLog(text []byte) bool {
	return bytes.HasPrefix(text, []byte("HYLL\x00\x00\x00\x00")) || bytes.HasPrefix(text, []byte("HYLL\x01\x00\x00\x00"))
}

// encode emits the commands that replace key. A value that takes several is built at the key named scratch, which may be the same.
func (s *server) encode(v *value, key, scratch string, emit emitFunc) (err error) {
	switch {
	case v.restore:
		return emit("RESTORE", key, decimal(v.expireMS), payload(v.form, v.body), "REPLACE", "ABSTTL")
	case v.kind == keytype.String && !v.bitmap && (!v.large || s.kvrocks): // Kvrocks rewrites the whole string for each APPEND.
		var text []byte
		if text, err = v.text(); err == nil {
			err = emit("SET", key, string(text))
		}
	case v.kind == keytype.TimeSeries && s.kvrocks: // Its RENAME doesn't update what refers to a series.
		err = s.buildAndRename(v, key, key, emit)
	default:
		err = s.buildAndRename(v, key, scratch, emit)
	}
	if err == nil && v.expireMS != 0 {
		err = emit("PEXPIREAT", key, decimal(v.expireMS))
	}
	if err != nil {
		return fmt.Errorf("write %.200q: %w", key, err)
	}
	return nil
}

func (s *server) buildAndRename(v *value, key, scratch string, emit emitFunc) error {
	if err := emit("DEL", scratch); err != nil {
		return err
	}
	if err := encodings[v.kind].build(s, v, scratch, emit); err != nil || scratch == key {
		return err
	}
	return emit("RENAME", scratch, key)
}

// payload returns the argument of RESTORE.
func payload(form byte, body []byte) string {
	const framing = 1 + 2 + 8 // The type, the version and the checksum.
	dump := append(make([]byte, 0, len(body)+framing), form)
	dump = binary.LittleEndian.AppendUint16(append(dump, body...), rdb.Version)
	return string(datatype.AppendDumpSum(dump, dump))
}

// split is datatype.Dump.Split, with arguments that outlive the callback.
func (v *value) split(key string, head func(form byte, body []byte) error, emit emitFunc) error {
	dump, err := datatype.OpenValue(v.form, v.body, rdb.Redis)
	if err != nil {
		return err
	}
	return dump.Split([]byte(key), 0, head, func(words [][]byte) error {
		args := make([]string, len(words))
		for i, word := range words {
			args[i] = string(word)
		}
		return emit(args...)
	})
}

func (s *server) buildString(v *value, key string, emit emitFunc) error {
	if v.bitmap {
		return s.buildBitmap(v, key, emit)
	}
	return s.buildFromPieces(v, key, emit)
}

// buildFromPieces serves the types whose pieces begin with a mere placeholder.
func (s *server) buildFromPieces(v *value, key string, emit emitFunc) error {
	skipPlaceholder := func(byte, []byte) error { return nil }
	return v.split(key, skipPlaceholder, func(args ...string) error {
		switch name := args[0]; {
		case name == "DEL", name == "HPEXPIREAT" && !s.fieldExpiry:
			return nil
		case name == "SIADD" && !s.types[keytype.SortedInt].commands:
			args[0] = "SADD"
		}
		return emit(args...)
	})
}
