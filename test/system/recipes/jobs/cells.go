// Makes the calls of the upload table. workers.ts describes the input and the output.
package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

func runCells(lease *Lease) error {
	callAll(lease, "held")
	lease.Release()
	callAll(lease, "ended")
	return nil
}

func callAll(lease *Lease, name string) {
	lines := string(must(os.ReadFile(filepath.Join(os.Getenv("CELLS"), name))))
	var calls sync.WaitGroup
	slots := make(chan struct{}, 16)
	for _, line := range strings.Split(lines, "\n") {
		fields := strings.Split(line, "\t")
		target, how, path, length := fields[0], fields[1], fields[2], fields[3]
		calls.Add(1)
		slots <- struct{}{}
		go func() {
			defer calls.Done()
			fmt.Printf("%s\t%s\n", target, call(lease, target, open(how, path), length))
			<-slots
		}()
	}
	calls.Wait()
}

func call(lease *Lease, target string, body io.Reader, length string) string {
	defer awaitClose(body)
	req := must(lease.NewRequest(http.MethodPut, target, body))
	if length != "none" {
		req.ContentLength = must(strconv.ParseInt(length, 10, 64))
	}
	resp, err := lease.Do(req)
	if err != nil {
		return "error: " + err.Error()
	}
	resp.Body.Close()
	return strconv.Itoa(resp.StatusCode)
}

func open(how, path string) io.Reader {
	file := must(os.Open(path))
	switch how {
	case "plain":
		return file
	case "offset":
		must(fmt.Fscanln(file, new(string)))
		return file
	case "growing":
		return &growing{File: file, Seeker: file, path: path}
	case "wrapped":
		// Like a wrapper that reports progress, this hides Seek.
		return struct{ fs.File }{&growing{File: file, path: path}}
	case "text":
		return strings.NewReader(string(must(io.ReadAll(file))))
	case "gzip":
		return must(gzip.NewReader(file))
	case "zip":
		return must(must(zip.NewReader(file, must(file.Stat()).Size())).Open("upload"))
	case "tar":
		archive := tar.NewReader(file)
		must(archive.Next())
		return archive
	}
	panic("unknown way to open a file: " + how)
}

// A growing file can seek, but is no *os.File. It grows at its first Read, after Do has measured it.
type growing struct {
	fs.File
	io.Seeker
	path string
	once sync.Once
}

func (g *growing) Read(buffer []byte) (int, error) {
	g.once.Do(func() {
		file := must(os.OpenFile(g.path, os.O_WRONLY|os.O_APPEND, 0))
		defer file.Close()
		must(file.WriteString("more"))
	})
	return g.File.Read(buffer)
}
