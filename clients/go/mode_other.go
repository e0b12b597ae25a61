//go:build !unix

package tigertally

import "io/fs"

// isPrivate accepts every file, because file modes do not control access on this system.
func isPrivate(fs.FileInfo) bool { return true }
