package klog

// #include "shim.h"
import "C"

import "context"

// ReceiveMany is like Receive, and returns 1 to limit records. It waits only for the first. A batch has at most 1024
// records and about 256 KiB, or one larger record.
//
// For a worker, each record starts an attempt. So does a ready record that does not fit; the next receive returns it.
func (s *Subscription) ReceiveMany(ctx context.Context, limit int) ([]*Message, error) {
	most, err := pageSize(limit)
	if err != nil {
		return nil, err
	}
	if err := acquire(ctx, s.turn); err != nil {
		return nil, err
	}
	defer func() { <-s.turn }()
	r := pageReaders.Get().(*pageReader)
	defer pageReaders.Put(r)
	if err := s.receive(ctx, &r.messageReader, &r.deliveries[0], most); err != nil {
		return nil, err
	}
	return s.messages(r, nil)
}

// messages copies the records that r has received.
func (s *Subscription) messages(r *pageReader, room []*Message) ([]*Message, error) {
	messages, err := r.messages(s.topic.store, room)
	for _, message := range messages {
		message.answers = s.answers
	}
	return messages, err
}

// AckMany is like Message.Ack for messages of one Store, on all their partitions. It is not atomic: after ErrNotHeld the
// other records are acknowledged, and after another error only some may be.
func AckMany(messages []*Message) error {
	if len(messages) == 0 {
		return nil
	}
	store, deliveries := messages[0].store, make([]C.klog_delivery, len(messages))
	for i, message := range messages {
		if message.store != store {
			return invalidArgument("the messages belong to different Stores; acknowledge those of each Store separately")
		}
		deliveries[i] = message.delivery
	}
	return messages[0].answering(func() error {
		call, err := C.klog_call{timeout_ms: answerTimeoutMS}, cError()
		return newError(C.klog_store_ack_many(store, &deliveries[0], C.size_t(len(deliveries)), &call, &err), &err)
	})
}
