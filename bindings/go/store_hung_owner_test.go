package klog_test

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	klog "klog/bindings/go"
)

func TestWorkStopsWhileTheOwnerHangs(t *testing.T) {
	if dir := os.Getenv("KLOG_TEST_STORE"); dir != "" {
		topicOf(t, storeAt(t, dir, nil), "t", klog.KindQueue, "a")
		must[int](t)(os.Stdout.WriteString("open\n"))
		must[[]byte](t)(io.ReadAll(os.Stdin))
		return
	}
	if testing.Short() {
		t.Skip("with -short")
	}
	t.Parallel()
	dir := t.TempDir()
	owner := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	owner.Env = append(os.Environ(), "KLOG_TEST_STORE="+dir)
	input := must[io.WriteCloser](t)(owner.StdinPipe())
	output := bufio.NewReader(must[io.ReadCloser](t)(owner.StdoutPipe()))
	expectError(t, owner.Start(), nil)
	expectEqual(t, must[string](t)(output.ReadString('\n')), "open\n")
	jobs := topicOf(t, storeAt(t, dir, nil), "t", klog.KindQueue)
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := started(func() error {
		return jobs.Work(running, "g", 1, func(context.Context, *klog.Message) error {
			defer stop()
			if err := owner.Process.Signal(syscall.SIGSTOP); err != nil {
				return err
			}
			_, err := syscall.Wait4(owner.Process.Pid, nil, syscall.WUNTRACED, nil)
			return err
		}, nil)
	})
	select {
	case err := <-ended:
		expectError(t, err, klog.ErrTimedOut)
	case <-time.After(90 * time.Second):
		t.Error("the acknowledgement waits without a limit")
	}
	expectError(t, owner.Process.Signal(syscall.SIGCONT), nil)
	expectError(t, input.Close(), nil)
	expectError(t, owner.Wait(), nil)
}
