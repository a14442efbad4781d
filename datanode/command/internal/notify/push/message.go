package push

import "sync/atomic"

const (
	// MessageOverhead is the estimated memory of a message without its contents, in bytes.
	MessageOverhead = 64
	// BulkOverhead is an upper bound for the RESP framing of one bulk string, in bytes.
	BulkOverhead = 32
)

// Message is an encoded out-of-band message. It is reference-counted, so that many queues can share it.
type Message struct {
	resp    []byte
	account *Account
	refs    atomic.Int32
}

// NewMessage returns a message with one reference, which the caller must release.
func NewMessage(account *Account, resp []byte) *Message {
	m := &Message{resp: resp, account: account}
	m.refs.Store(1)
	account.Charge(m.size())
	return m
}

// Len returns the length of the encoded message in bytes.
func (m *Message) Len() int { return len(m.resp) }

func (m *Message) size() int { return len(m.resp) + MessageOverhead }

// Release gives up one reference.
func (m *Message) Release() {
	if m.refs.Add(-1) == 0 {
		m.account.Charge(-m.size())
	}
}

// Forms holds the two forms of a message, such as its RESP2 and RESP3 encodings, so that each is built at most once.
type Forms [2]*Message

// GetOrEncode returns the first or the second form. If that form is new, GetOrEncode calls encode and charges account.
func (f *Forms) GetOrEncode(second bool, account *Account, encode func() []byte) *Message {
	form := &f[0]
	if second {
		form = &f[1]
	}
	if *form == nil {
		*form = NewMessage(account, encode())
	}
	return *form
}

// Release gives up the references that GetOrEncode has created.
func (f *Forms) Release() {
	for _, m := range f {
		if m != nil {
			m.Release()
		}
	}
}
