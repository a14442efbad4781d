package job

// Refusal is the error with which a namespace refuses a job's write of one key. The executor returns it, and a restore decides by it
// whether to continue.
type Refusal struct {
	Reason string // For the operator. It begins with the error code that a client would get, if there is one.
	// KeyOnly is set if writes of other keys may still succeed: the cause is a limit of the namespace, the size of the
	// write, or contention for the key.
	KeyOnly bool
}

func (e *Refusal) Error() string { return e.Reason }

// ErrorText returns the message of err, or "" if err is nil.
func ErrorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
