package raftstore

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// The positions of an entry's fields in the value of its record. The extensions follow the data.
const (
	versionAt = 0
	typeAt    = 1
	termAt    = 2
	secondsAt = 10 // AppendedAt is finer than a record's timestamp.
	nanosAt   = 18
	lengthAt  = 22
	dataAt    = 26
)

const entryVersion = 1

func appendEntry(value []byte, entry *raft.Log) []byte {
	value = append(value, entryVersion, byte(entry.Type))
	value = binary.BigEndian.AppendUint64(value, entry.Term)
	value = binary.BigEndian.AppendUint64(value, uint64(entry.AppendedAt.Unix()))
	value = binary.BigEndian.AppendUint32(value, uint32(entry.AppendedAt.Nanosecond()))
	value = binary.BigEndian.AppendUint32(value, uint32(len(entry.Data)))
	value = append(value, entry.Data...)
	return append(value, entry.Extensions...)
}

// decodeEntry sets all fields of entry, which keeps no reference to value.
func decodeEntry(index uint64, value []byte, entry *raft.Log) error {
	if len(value) < dataAt || value[versionAt] != entryVersion {
		return fmt.Errorf("record %d is not a raft entry of version %d", index, entryVersion)
	}
	length, rest := binary.BigEndian.Uint32(value[lengthAt:]), value[dataAt:]
	if length > uint32(len(rest)) {
		return fmt.Errorf("entry %d has %d bytes of data, expected %d", index, len(rest), length)
	}
	seconds, nanos := binary.BigEndian.Uint64(value[secondsAt:]), binary.BigEndian.Uint32(value[nanosAt:])
	*entry = raft.Log{
		Index:      index,
		Term:       binary.BigEndian.Uint64(value[termAt:]),
		Type:       raft.LogType(value[typeAt]),
		Data:       append([]byte(nil), rest[:length]...),
		Extensions: append([]byte(nil), rest[length:]...),
		AppendedAt: time.Unix(int64(seconds), int64(nanos)).UTC(),
	}
	return nil
}
