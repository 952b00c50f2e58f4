package main

import "time"

type row struct {
	name   string
	target float64                         // The least ratio to each peer, or 0.
	run    func(*contestant) time.Duration // Runs one round, and returns the time per call.
}

var rows = []row{
	{"Store 1 entry", 1, func(c *contestant) time.Duration {
		return timeCalls(200, func() { c.append(1) })
	}},
	{"Store 64 entries", 1, func(c *contestant) time.Duration {
		return timeCalls(50, func() { c.append(64) })
	}},
	{"Read the next entry", 1, func(c *contestant) time.Duration {
		const calls = 10_000
		index := c.random.Uint64N(initialEntries - calls)
		return timeCalls(calls, func() {
			index++
			c.read(index)
		})
	}},
	{"Read a random entry", 1, func(c *contestant) time.Duration {
		return timeCalls(10_000, func() { c.read(1 + c.random.Uint64N(initialEntries)) })
	}},
	{"Delete a prefix of 1,000 entries", 0, func(c *contestant) time.Duration {
		const calls = 5
		var total time.Duration
		for range calls {
			c.append(1000)
			total += timeCalls(1, func() { c.deletePrefix(1000) })
		}
		return total / calls
	}},
	{"Truncate 8 entries, and store 16", 0, func(c *contestant) time.Duration {
		return timeCalls(5, func() {
			c.truncate(8)
			c.append(16)
		})
	}},
}

func timeCalls(calls int, call func()) time.Duration {
	began := time.Now()
	for range calls {
		call()
	}
	return time.Since(began) / time.Duration(calls)
}
