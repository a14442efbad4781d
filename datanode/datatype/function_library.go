package datatype

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts so, and this one names code alone
	"encoding/binary"
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
)

// FunctionFlags are the flags that a function was registered with. The values are stored on disk.
type FunctionFlags uint8

// The flags, in the order in which Redis lists them.
const (
	FunctionNoWrites FunctionFlags = 1 << iota
	FunctionAllowOOM
	FunctionAllowStale
	FunctionNoCluster
	FunctionCrossSlots
)

// functionFlagNames are the flags' names in scripts and replies. Index i is the name of flag 1<<i.
var functionFlagNames = [...]string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// FunctionFlag returns the flag of a name; ok is false if there is none.
func FunctionFlag(name string) (f FunctionFlags, ok bool) {
	for i, known := range functionFlagNames {
		if name == known {
			return 1 << i, true
		}
	}
	return 0, false
}

// Names returns the names of the flags that are set, in Redis' order.
func (f FunctionFlags) Names() []string {
	names := []string{}
	for i, name := range functionFlagNames {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// Function is one function of a library, as it was registered.
type Function struct {
	Name        string
	Description string
	Described   bool // it has a description, which may be empty
	Flags       FunctionFlags
}

// Library is one function library of a namespace. The list of its functions is stored with its code, so that a node can
// find a function without running the code.
type Library struct {
	Name      string
	Sum       [sha1.Size]byte // The SHA-1 of the code, by which a cached compilation is validated.
	Functions []Function
}

// Libraries gives access to a namespace's function libraries, which are strings in a database of their own. Each string
// is libraryForm, the length of the header (varint), the header, and the code as it was loaded, including its first
// line. The header is the code's SHA-1 and the functions. Each function has its flags (1 byte), and its name and
// description, each preceded by a varint length. The description's length is stored plus 1, and 0 means that there is
// none.
type Libraries struct{ space Space }

const libraryForm = 1

// SearchSettingsKey names the one string in the libraries' database that isn't a library. No library can have this name.
const SearchSettingsKey = "FT.CONFIG"

// Libraries returns the namespace's libraries. Only an exclusive transaction may modify them.
func (s Space) Libraries() Libraries {
	return Libraries{Space{Tx: s.Tx, DB: s.Tx.FunctionsDB(), Limits: s.Limits, Buf: s.Buf}}
}

// All returns every library, in the order of their names.
func (l Libraries) All() (list []Library) {
	for name, row := range l.space.Tx.Keys(l.space.DB, store.KeyBounds{}) {
		if string(name) != SearchSettingsKey {
			list = append(list, l.read(name, row))
		}
	}
	return list
}

// read decodes a library's header, which lists its functions. It doesn't read the code.
func (l Libraries) read(name []byte, row store.Row) Library {
	var head []byte
	for part := range l.space.StringParts(name, &row, 0, StringLen(&row)) {
		head = append(head, part...)
		if _, end := libraryHead(head); end > 0 && end <= len(head) {
			break
		}
	}
	lib := Library{Name: string(name)}
	start, end := libraryHead(head)
	if end == 0 || end > len(head) || end-start < len(lib.Sum) {
		check(fmt.Errorf("%w: function library %.64q can't be decoded", errCorrupt, name))
	}
	for b := head[start+copy(lib.Sum[:], head[start:]) : end]; len(b) > 0; {
		f := Function{Flags: FunctionFlags(b[0])}
		b = b[1:]
		f.Name = libraryText(&b, 0)
		f.Described = len(b) > 0 && b[0] != 0
		f.Description = libraryText(&b, 1)
		lib.Functions = append(lib.Functions, f)
	}
	return lib
}

// libraryHead returns the offsets of a library's header and of its code, or zeros if b is too short to tell.
func libraryHead(b []byte) (start, end int) {
	if len(b) < 2 {
		return 0, 0
	}
	n, w := binary.Uvarint(b[1:])
	if w < 0 || b[0] != libraryForm || n > MaxStringBytes {
		check(fmt.Errorf("%w: a function library has the unknown encoding %d", errCorrupt, b[0]))
	}
	if w == 0 {
		return 0, 0
	}
	return 1 + w, 1 + w + int(n)
}

// libraryText consumes a length-prefixed string from b. The stored length is the real length plus the parameter more. A
// stored 0 means an empty string.
func libraryText(b *[]byte, more uint64) string {
	n, w := binary.Uvarint(*b)
	if w <= 0 || n > uint64(len(*b)) {
		check(fmt.Errorf("%w: a function in a library can't be decoded", errCorrupt))
	}
	n -= min(n, more)
	rest := (*b)[w:]
	if n > uint64(len(rest)) {
		check(fmt.Errorf("%w: a function in a library can't be decoded", errCorrupt))
	}
	*b = rest[n:]
	return string(rest[:n])
}

// Code returns the code of a library, as it was loaded; ok is false if there is no such library.
func (l Libraries) Code(name string) (code []byte, ok bool) {
	value, ok, err := l.space.String([]byte(name))
	if !ok || err != nil {
		check(err)
		return nil, false
	}
	_, end := libraryHead(value)
	if end == 0 || end > len(value) {
		check(fmt.Errorf("%w: function library %.64q can't be decoded", errCorrupt, name))
	}
	return value[end:], true
}

// Put stores a library with its code, replacing any library of the same name.
func (l Libraries) Put(lib *Library, code []byte) {
	lib.Sum = sha1.Sum(code) //nolint:gosec // as above
	head := lib.Sum[:]
	for i := range lib.Functions {
		f := &lib.Functions[i]
		head = append(head, byte(f.Flags))
		head = append(binary.AppendUvarint(head, uint64(len(f.Name))), f.Name...)
		if !f.Described {
			head = append(head, 0)
			continue
		}
		head = append(binary.AppendUvarint(head, uint64(len(f.Description))+1), f.Description...)
	}
	value := make([]byte, 0, 1+binary.MaxVarintLen64+len(head)+len(code))
	value = binary.AppendUvarint(append(value, libraryForm), uint64(len(head)))
	l.space.SetString([]byte(lib.Name), append(append(value, head...), code...), 0)
}

// Delete removes a library, and reports whether it was there.
func (l Libraries) Delete(name string) bool {
	return name != SearchSettingsKey && l.space.Tx.Delete(l.space.DB, []byte(name))
}
