// The counterpart of workload.rs on Go's runtime. It calls the transform ABI directly, not through
// Redpanda's Go SDK, and is as strict as the SDKs: a missing record is fatal.
package main

import (
	"bytes"
	"os"
	"strconv"
)

//go:wasmimport redpanda_transform check_abi_version_1
func checkVersion()

//go:wasmimport redpanda_transform read_batch_header
func readHeader(offset *int64, count *int32, a, b, c, d, e, f, g, h *int64) int32

//go:wasmimport redpanda_transform read_next_record
func readRecord(attributes, timestamp, offset *int64, buffer *byte, size int32) int32

//go:wasmimport redpanda_transform write_record
func writeRecord(buffer *byte, size int32) int32

var held [][]byte

func variable(name string, fallback int) int {
	if value, err := strconv.Atoi(os.Getenv(name)); err == nil {
		return value
	}
	return fallback
}

func main() {
	checkVersion()
	copies := variable("COPIES", 1)
	for range variable("MIB", 0) {
		held = append(held, make([]byte, 1<<20))
	}
	var count int32
	skip := new(int64)
	for {
		size := readHeader(skip, &count, skip, skip, skip, skip, skip, skip, skip, skip)
		buffer := make([]byte, size)
		for range count {
			// A negative result panics here.
			record := buffer[:readRecord(skip, skip, skip, &buffer[0], size)]
			head := record[:min(len(record), 16)]
			if bytes.Contains(head, []byte("bad")) {
				os.Exit(1)
			}
			if bytes.Contains(head, []byte("panic")) {
				panic("bad record")
			}
			for range copies {
				writeRecord(&record[0], int32(len(record)))
			}
		}
	}
}
