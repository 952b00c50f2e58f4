package main

import (
	"encoding/binary"
	"hash/crc32"

	klog "klog/bindings/go"
)

// Positions in a batch. Its length does not count the bytes before lengthEnd.
const (
	lengthAt     = 8
	lengthEnd    = 12
	crcAt        = 17
	attributesAt = 21
	headerBytes  = 61
)

var (
	stored     = make([]byte, 1<<20)
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// bareScan is the floor of a scan: it reads stored batches, verifies them, and finds each key and value in place.
func bareScan(log *klog.Log) (seen int) {
	for next := int64(0); ; {
		read := must(log.ReadRaw(ctx, next, stored, nil))
		if read.Bytes == 0 {
			return seen
		}
		for rest := stored[:read.Bytes]; len(rest) > 0; {
			size := lengthEnd + int(binary.BigEndian.Uint32(rest[lengthAt:]))
			if crc32.Checksum(rest[attributesAt:size], castagnoli) != binary.BigEndian.Uint32(rest[crcAt:]) {
				panic("wrong checksum")
			}
			for records := rest[headerBytes:size]; len(records) > 0; seen++ {
				records = readRecord(records)
			}
			rest = rest[size:]
		}
		next = read.NextOffset
	}
}

// readRecord returns what follows the first record.
func readRecord(records []byte) []byte {
	length, body := varint(records)
	// The attributes come first.
	timestampDelta, fields := varint(body[1:])
	offsetDelta, fields := varint(fields)
	keyBytes, fields := varint(fields)
	valueBytes, _ := varint(fields[keyBytes:])
	sink += timestampDelta + offsetDelta + valueBytes
	return body[length:]
}

func varint(bytes []byte) (value int, rest []byte) {
	number, size := binary.Varint(bytes)
	return int(number), bytes[size:]
}
