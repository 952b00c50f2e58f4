package klog

import "time"

// Record is a Kafka record. A nil Key means no key, and a nil Value is a tombstone. Empty slices differ from nil.
type Record struct {
	// Offset is the record's offset. Appends assign it.
	Offset int64
	// Timestamp has millisecond precision, or is NoTimestamp. Appends replace the zero Time with the current time.
	Timestamp time.Time
	Key       []byte
	Value     []byte
	Headers   []Header
	// LeaderEpoch is that of its batch, -1 for none. Appends ignore it.
	LeaderEpoch int32
	// Sequence is the producer's sequence number, or -1. Appends ignore it.
	Sequence int32
	// Attrs are set by reads.
	Attrs Attrs
}

// Header is a header of a record. A nil Value is null.
type Header struct {
	Key   string
	Value []byte
}

// Attrs are the attributes of a record's batch.
type Attrs uint8

const (
	// Control marks a control record, such as a transaction marker. Reads skip these unless ReadOptions.Control is
	// set.
	Control Attrs = 1 << 2
	// Transactional: belongs to a transaction.
	Transactional Attrs = 1 << 3
	// AppendTime: its timestamp is the time of the append.
	AppendTime Attrs = 1 << 4
)

// NoTimestamp is the timestamp of a record that has none.
var NoTimestamp = time.UnixMilli(-1)

// Clone returns a deep copy. Records that were read point into a reused buffer.
func (r *Record) Clone() Record {
	clone := *r
	clone.detach()
	return clone
}

// detach replaces the key, the value and the headers with copies.
func (r *Record) detach() {
	r.Key, r.Value = copyOf(r.Key), copyOf(r.Value)
	if r.Headers != nil {
		headers := make([]Header, len(r.Headers))
		for i, header := range r.Headers {
			headers[i] = Header{header.Key, copyOf(header.Value)}
		}
		r.Headers = headers
	}
}

// copyOf is bytes.Clone without spare capacity, which makes the allocation of a short key much cheaper.
func copyOf(bytes []byte) []byte {
	if bytes == nil {
		return nil
	}
	own := make([]byte, len(bytes))
	copy(own, bytes)
	return own
}
