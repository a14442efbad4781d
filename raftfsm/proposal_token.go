package raftfsm

// A request is authenticated when it arrives, and its command is applied later. The token may be revoked in between. So
// a proposal carries the token's id, and the state machine checks it again at the command's place in the log.

// tokenCheckFormat is the first format version whose log entries can carry Proposal.TokenID. Below it only Encode
// checks the token, against the proposer's state.
const tokenCheckFormat = 4

// tokenPrefixID takes the place of the command's id in an entry that carries a token. The token's id follows, and then
// the usual envelope. No command has this id.
const tokenPrefixID = 0

// CheckToken returns a refusal with CodeUnauthorized unless the token exists and is unexpired at timeMs, in Unix
// milliseconds. An empty id stands for a request that needs no token, and is accepted.
func (r reader) CheckToken(id string, timeMs int64) *Error {
	if id == "" {
		return nil
	}
	if token := r.Token(id); token == nil || token.ExpiresMs != 0 && token.ExpiresMs <= timeMs {
		return refuse(CodeUnauthorized, "", "the token was revoked or has expired")
	}
	return nil
}

// encodeOrDecodePrefix encodes or decodes the optional first part of an envelope.
func (e *envelope) encodeOrDecodePrefix(f *fields) {
	present := e.proposal.TokenID != ""
	if f.reading {
		present = len(f.buf) > 0 && f.buf[0] == tokenPrefixID
	}
	if !present {
		return
	}
	f.u64(new(uint64(tokenPrefixID)))
	if f.str(&e.proposal.TokenID); e.proposal.TokenID == "" { // a second encoding of a proposal without a token
		f.fail()
	}
}
