package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// hangTimeout only ends a test that is stuck.
const hangTimeout = 3 * time.Minute

// processes runs each node as a child process, and records what the nodes report.
type processes struct {
	t        *testing.T
	dir      clusterDir
	random   *rand.Rand
	children map[raft.ServerID]*child
	lines    chan line

	kills        int
	events       map[string]int
	acknowledged map[int]string // By position in the ledger.
	length       int            // Of a ledger with all acknowledged commands.
	leader       raft.ServerID  // The node that acknowledged the last of them.
	ledger       []string       // The one that was listed last.
}

type child struct {
	command  *exec.Cmd
	input    io.Writer
	stderr   bytes.Buffer
	isKilled bool
}

// line is a line of a child's output. It has no words at the end of the output.
type line struct {
	from  raft.ServerID
	words []string
}

func newProcesses(t *testing.T, seed uint64) *processes {
	p := &processes{
		t: t, dir: clusterDir(t.TempDir()), random: rand.New(rand.NewPCG(seed, 0)), lines: make(chan line),
		children: map[raft.ServerID]*child{}, events: map[string]int{}, acknowledged: map[int]string{},
	}
	t.Cleanup(func() {
		for id, c := range p.children {
			c.command.Process.Kill()
			c.command.Wait()
			if t.Failed() {
				t.Logf("the output of %s ends with:\n%s", id, c.stderr.Bytes()[max(0, c.stderr.Len()-3000):])
			}
		}
	})
	return p
}

func (p *processes) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *processes) start(ids ...raft.ServerID) {
	for _, id := range ids {
		c := &child{command: exec.Command(os.Args[0], "node", string(p.dir), string(id))}
		c.command.Stderr = &c.stderr
		output, err := c.command.StdoutPipe()
		p.check(err)
		c.input, err = c.command.StdinPipe()
		p.check(err)
		p.check(c.command.Start())
		p.children[id] = c
		p.send(id, p.random.Uint64())
		go p.forward(id, bufio.NewReader(output))
	}
}

// forward passes on the complete lines of a child. A kill may leave a partial one.
func (p *processes) forward(id raft.ServerID, output *bufio.Reader) {
	for {
		text, err := output.ReadString('\n')
		if err != nil {
			p.lines <- line{from: id}
			return
		}
		p.lines <- line{id, strings.Fields(text)}
	}
}

func (p *processes) send(id raft.ServerID, request any) {
	_, err := fmt.Fprintln(p.children[id].input, request)
	p.check(err)
}

func (p *processes) sendAll(request string) {
	for id := range p.children {
		p.send(id, request)
	}
}

// call sends a request, and waits for the event that is its reply.
func (p *processes) call(id raft.ServerID, request, reply string) {
	before := p.events[reply]
	p.send(id, request)
	p.await(reply, func() bool { return p.events[reply] > before })
}

// kill sends SIGKILL to all the nodes, and then reads the rest of their output.
func (p *processes) kill(ids ...raft.ServerID) {
	for _, id := range ids {
		p.children[id].isKilled = true
		p.check(p.children[id].command.Process.Kill())
		p.kills++
	}
	for _, id := range ids {
		p.await("an exit", func() bool { return p.children[id] == nil })
	}
}

// await records the children's output until isDone returns true.
func (p *processes) await(what string, isDone func() bool) {
	for deadline := time.Now().Add(hangTimeout); !isDone(); {
		if time.Now().After(deadline) {
			p.t.Fatalf("timed out waiting for %s; events: %v", what, p.events)
		}
		select {
		case line := <-p.lines:
			p.record(line)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// pause lets the cluster run for a random time below limit.
func (p *processes) pause(limit time.Duration) {
	p.runFor(time.Duration(p.random.Int64N(int64(limit))))
}

func (p *processes) runFor(duration time.Duration) {
	end := time.Now().Add(duration)
	p.await("the end of a pause", func() bool { return time.Now().After(end) })
}

func (p *processes) record(l line) {
	if l.words == nil {
		c := p.children[l.from]
		if err := c.command.Wait(); !c.isKilled || c.command.ProcessState.Exited() {
			p.t.Fatalf("%s ended by itself: %v", l.from, err)
		}
		p.check(p.dir.removeAddress(l.from))
		delete(p.children, l.from)
		return
	}
	p.events[l.words[0]]++
	switch l.words[0] {
	case listed:
		p.ledger = l.words[1:]
	case acknowledged:
		position, err := strconv.Atoi(l.words[1])
		p.check(err)
		if earlier, found := p.acknowledged[position]; found {
			p.t.Fatalf("position %d was acknowledged for both %s and %s", position, earlier, l.words[2])
		}
		p.acknowledged[position] = l.words[2]
		if position >= p.length {
			p.length, p.leader = position+1, l.from
		}
	}
}
