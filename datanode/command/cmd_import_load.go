package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/rdbstring"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// loader writes the values of one IMPORT LOAD.
type loader struct {
	datatype.Space
	ctx  *Ctx
	form rdb.Flavour
	// fresh is true for the NEW option, with which an existing key is an error.
	fresh bool
	text  []byte
}

// load writes one key. value is the RDB type byte followed by the RDB encoding of the value.
func (l *loader) load(key, value []byte, expireMS int64) error {
	c := l.ctx
	if len(key) > datatype.NameMax {
		return datatype.ErrLongName
	}
	if l.fresh && l.Exists(key) {
		return Error("BUSYKEY Target key name already exists.")
	}
	if value[0] == 0 && c.Session.ns.restrictions == nil {
		if text, ok := rdbstring.Decode(value[1:], &l.text); ok {
			l.SetString(key, text, expireMS)
			l.Notify("restore", key)
			return store.CheckTxSize(l.Tx)
		}
	}
	d, err := datatype.OpenValue(value[0], value[1:], l.form)
	if err == nil {
		err = c.CheckTypeSupported(d.Type())
	}
	if err != nil {
		return err
	}
	if r := c.Session.ns.restrictions; r != nil && r.counted {
		d.ChargeTo(c.Tx)
		c.scratch.positions = append(c.scratch.positions[:0], 0)
		if refusal := r.reserve(c.scratch, l.DB.Index(), c.planned.cmd, [][]byte{key}, 1, int64(len(key))+d.StoredBytesAt(key)); refusal != noRefusal {
			return refusal
		}
	}
	if err := l.Restore(key, d, expireMS); err != nil {
		return err
	}
	return store.CheckTxSize(l.Tx)
}
