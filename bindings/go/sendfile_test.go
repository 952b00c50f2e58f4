package klog_test

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	klog "klog/bindings/go"
)

func TestWriteToWithTheSendfileOfMacOS(t *testing.T) {
	log, raw := fetchable(t, opened(t, nil), 5)
	f := must[*klog.Fetch](t)(log.Fetch(ctx, 0, nil))
	defer f.Close()
	original := *klog.SystemSendfile
	defer func() { *klog.SystemSendfile = original }()
	for name, sendfile := range map[string]func(int, int, *int64, int) (int, error){
		"a partial write leaves the offset unchanged": func(to, from int, offset *int64, count int) (int, error) {
			part := make([]byte, min(count, 1000))
			must[int](t)(syscall.Pread(from, part, *offset))
			return must[int](t)(syscall.Write(to, part)), syscall.EAGAIN
		},
		"only sockets are accepted": func(int, int, *int64, int) (int, error) { return 0, syscall.ENOTSOCK },
	} {
		*klog.SystemSendfile = sendfile
		file := must[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "batches")))
		n, err := f.WriteTo(file)
		file.Close()
		if err != nil || n != int64(len(raw)) || !bytes.Equal(must[[]byte](t)(os.ReadFile(file.Name())), raw) {
			t.Errorf("%s: wrong content, %d of %d bytes, error %v", name, n, len(raw), err)
		}
	}
}
