//go:build unix

package tigertally

import (
	"io/fs"
	"syscall"
)

// isPrivate also accepts systemd credentials and Kubernetes secrets, which root owns with mode 0440.
func isPrivate(file fs.FileInfo) bool {
	mode := file.Mode().Perm()
	status, ok := file.Sys().(*syscall.Stat_t)
	return mode == 0o400 || mode == 0o600 || mode == 0o440 && ok && status.Uid == 0
}
