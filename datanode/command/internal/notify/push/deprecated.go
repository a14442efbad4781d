package push

// Queue was released as command.Pushes, with these methods.

// Deprecated: Use Bytes.
func (q *Queue) Held() int { return q.Bytes() }

// Deprecated: Use HandToEventLoop.
func (q *Queue) Leave() { q.HandToEventLoop() }

// Deprecated: Use HandToWriter.
func (q *Queue) Attend() { q.HandToWriter() }

// Deprecated: Use ResumeDelivery.
func (q *Queue) Release() { q.ResumeDelivery() }
