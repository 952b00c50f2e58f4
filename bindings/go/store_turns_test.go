package klog_test

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// increment takes long enough for concurrent transactions to conflict.
func increment(tx *klog.Tx, table *klog.Topic, key string) error {
	old, err := tx.Get(table, []byte(key))
	count := 0
	if old != nil {
		count, err = strconv.Atoi(string(old.Value))
	}
	time.Sleep(100 * time.Microsecond)
	return errors.Join(err, tx.Send(table, []byte(key), []byte(strconv.Itoa(count+1))))
}

// updateTogether runs count transactions at once, and returns how often their function has run.
func updateTogether(t *testing.T, store *klog.Store, count int, update func(tx *klog.Tx, number int) error) int {
	var runs atomic.Int64
	var ends []<-chan error
	limit := within(t)
	for number := range count {
		ends = append(ends, started(func() error {
			return store.Update(limit, func(tx *klog.Tx) error {
				runs.Add(1)
				return update(tx, number)
			})
		}))
	}
	for _, end := range ends {
		expectError(t, <-end, nil)
	}
	return int(runs.Load())
}

func TestAThousandTransactionsOnOneKeyTakeTurns(t *testing.T) {
	const count = 1000
	shapes := map[string]func(*klog.Tx, *klog.Topic, int) error{
		"get": func(tx *klog.Tx, stock *klog.Topic, _ int) error { return increment(tx, stock, "k") },
		"after other keys": func(tx *klog.Tx, stock *klog.Topic, number int) error {
			return errors.Join(errorOf(tx.Get(stock, []byte("price"))), increment(tx, stock, strconv.Itoa(number)), increment(tx, stock, "k"))
		},
		"before other keys": func(tx *klog.Tx, stock *klog.Topic, number int) error {
			return errors.Join(increment(tx, stock, "k"), increment(tx, stock, strconv.Itoa(number)), errorOf(tx.Get(stock, []byte("price"))))
		},
		"read key": func(tx *klog.Tx, stock *klog.Topic, _ int) error {
			return errors.Join(errorOf(tx.ReadKey(stock, []byte("k"), 0, 1)), increment(tx, stock, "k"))
		},
	}
	for name, update := range shapes {
		t.Run(name, func(t *testing.T) {
			store := storeAt(t, t.TempDir(), nil)
			stock := topicOf(t, store, "stock", klog.KindHistory)
			runs := updateTogether(t, store, count, func(tx *klog.Tx, number int) error { return update(tx, stock, number) })
			t.Logf("%d runs", runs)
			expectEqual(t, string(must[*klog.Message](t)(stock.Get(ctx, []byte("k"))).Value), strconv.Itoa(count))
			expectEqual(t, runs < 10*count, true)
			expectEqual(t, klog.ContendedKeys(store), 0)
		})
	}
}

func TestTransactionsThatReadTwoKeysInEitherOrderFinish(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	accounts := topicOf(t, store, "accounts", klog.KindTable)
	runs := updateTogether(t, store, 300, func(tx *klog.Tx, number int) error {
		return errors.Join(increment(tx, accounts, strconv.Itoa(number%2)), increment(tx, accounts, strconv.Itoa(1-number%2)))
	})
	t.Logf("%d runs", runs)
	expectEqual(t, string(must[*klog.Message](t)(accounts.Get(ctx, []byte("0"))).Value), "300")
}

func TestTransactionsThatNestFinish(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	stock := topicOf(t, store, "stock", klog.KindTable)
	limit := within(t)
	updateTogether(t, store, 300, func(tx *klog.Tx, _ int) error {
		return errors.Join(increment(tx, stock, "outer"), errorOf(stock.Get(limit, []byte("outer"))),
			store.Update(limit, func(inner *klog.Tx) error { return increment(inner, stock, "inner") }))
	})
	expectEqual(t, string(must[*klog.Message](t)(stock.Get(ctx, []byte("outer"))).Value), "300")
}

func TestTransactionsThatHangGiveUpTheirPlaces(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	stock := topicOf(t, store, "stock", klog.KindTable)
	const count = klog.LinePlaces + 1
	var runs [count]int
	var hanging atomic.Int64
	allHang, release := context.WithCancel(within(t))
	defer release()
	updateTogether(t, store, count, func(tx *klog.Tx, number int) error {
		err := increment(tx, stock, "k")
		switch runs[number]++; runs[number] {
		case 1:
			return errors.Join(err, errorOf(stock.Send(ctx, []byte("k"), []byte("0"))))
		case 2:
			if hanging.Add(1) == count {
				release()
			}
			<-allHang.Done()
		}
		return err
	})
	expectError(t, allHang.Err(), context.Canceled)
}

func TestTransactionsThatOnlyReadAKeyEndItsLine(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	prices := topicOf(t, store, "prices", klog.KindTable)
	// This member keeps the line in existence, as readers that overlap would.
	runs := 0
	expectError(t, store.Update(within(t), func(tx *klog.Tx) error {
		if runs++; runs == 1 {
			return errors.Join(increment(tx, prices, "k"), errorOf(prices.Send(ctx, []byte("k"), []byte("0"))))
		}
		expectEqual(t, klog.ContendedKeys(store), 1)
		updateTogether(t, store, 3*klog.LinePlaces, func(tx *klog.Tx, _ int) error { return errorOf(tx.Get(prices, []byte("k"))) })
		expectEqual(t, klog.ContendedKeys(store), 0)
		return nil
	}), nil)
}

func TestTransactionsThatWaitForSpaceHoldNoPlaces(t *testing.T) {
	store := storeAt(t, t.TempDir(), nil)
	depths := topicOf(t, store, "depths", klog.KindTable)
	full, _ := fullQueue(t, store)
	producing, stop := context.WithCancel(within(t))
	defer stop()
	runs := 0
	ended := started(func() error {
		return store.Update(producing, func(tx *klog.Tx) error {
			if runs++; runs == 1 {
				return errors.Join(increment(tx, depths, "k"), errorOf(depths.Send(ctx, []byte("k"), []byte("0"))))
			}
			return errors.Join(increment(tx, depths, "k"), tx.Send(full, nil, bulky))
		})
	})
	awaitParked(t, 1)
	expectEqual(t, klog.ContendedKeys(store), 1)
	expectEqual(t, klog.TakenPlaces(store), 0)
	stop()
	expectError(t, <-ended, klog.ErrLogFull)
}
