package klog_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	klog "klog/bindings/go"
)

// serveAsOwner must begin a test that calls startOwner. It returns true in the owner process, when the test must end.
func serveAsOwner(t *testing.T) bool {
	dir := os.Getenv("KLOG_TEST_STORE")
	if dir != "" {
		topicOf(t, storeAt(t, dir, nil), "t", klog.KindQueue, "a")
		must[int](t)(os.Stdout.WriteString("open\n"))
		must[[]byte](t)(io.ReadAll(os.Stdin))
	}
	return dir != ""
}

// startOwner starts a process that owns the store in dir until the end of the test. The queue "t" has one record.
func startOwner(t *testing.T, dir string) *os.Process {
	owner := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	owner.Env = append(os.Environ(), "KLOG_TEST_STORE="+dir)
	input := must[io.WriteCloser](t)(owner.StdinPipe())
	output := bufio.NewReader(must[io.ReadCloser](t)(owner.StdoutPipe()))
	expectError(t, owner.Start(), nil)
	t.Cleanup(func() {
		expectError(t, owner.Process.Signal(syscall.SIGCONT), nil)
		expectError(t, input.Close(), nil)
		expectError(t, owner.Wait(), nil)
	})
	expectEqual(t, must[string](t)(output.ReadString('\n')), "open\n")
	return owner.Process
}

func stopProcess(process *os.Process) error {
	if err := process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	_, err := syscall.Wait4(process.Pid, nil, syscall.WUNTRACED, nil)
	return err
}

func TestWorkStopsWhileTheOwnerHangs(t *testing.T) {
	if serveAsOwner(t) {
		return
	}
	if testing.Short() {
		t.Skip("with -short")
	}
	t.Parallel()
	dir := t.TempDir()
	owner := startOwner(t, dir)
	jobs := topicOf(t, storeAt(t, dir, nil), "t", klog.KindQueue)
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := started(func() error {
		return jobs.Work(running, "g", 1, func(context.Context, *klog.Message) error {
			defer stop()
			return stopProcess(owner)
		}, nil)
	})
	select {
	case err := <-ended:
		expectError(t, err, klog.ErrTimedOut)
	case <-time.After(90 * time.Second):
		t.Error("the acknowledgement waits without a limit")
	}
	expectError(t, owner.Signal(syscall.SIGCONT), nil)
}

func TestTheTimeOfASuspendedOwnerDoesNotCountAgainstATimeLimit(t *testing.T) {
	if serveAsOwner(t) {
		return
	}
	if testing.Short() {
		t.Skip("with -short")
	}
	t.Parallel()
	dir := t.TempDir()
	owner := startOwner(t, dir)
	store := storeAt(t, dir, nil)
	jobs, results := topicOf(t, store, "t", klog.KindQueue), topicOf(t, store, "results", klog.KindHistory)
	expectError(t, jobs.Work(within(t), "g", 1, func(ctx context.Context, _ *klog.Message) error {
		expectError(t, stopProcess(owner), nil)
		time.AfterFunc(5500*time.Millisecond, func() { _ = owner.Signal(syscall.SIGCONT) })
		_, err := results.Send(ctx, nil, []byte("result"))
		deadline, _ := ctx.Deadline()
		expectEqual(t, deadline.After(time.Now()), true)
		return errors.Join(err, ctx.Err())
	}, &klog.SubscribeOptions{Attempts: 1, TimeLimit: 2 * time.Second, StopAtEnd: true}), nil)
	expectEqual(t, unread(t, jobs.DeadLetters("g"), ""), "")
	expectEqual(t, unread(t, results, ""), "result")
}
