// Writes an etcd snapshot with bbolt, which is much faster than filling etcd.
//
// Usage: generate FILE KEYS GENERATION
//
// The keys are Kubernetes objects in random order, and a million take 1.3 GB. Each generation has
// other values for 1% of the keys, and other names for another 1%.
package main

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"strconv"

	bolt "go.etcd.io/bbolt"
)

// Three records fill a page.
const valueSize = 1200
const batchSize = 50000

var resources = []string{"pods", "secrets", "configmaps", "replicasets", "example.org/widgets"}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Encodes an mvccpb.KeyValue that was written once.
func record(key string, value []byte, revision uint64) []byte {
	encoded := make([]byte, 0, len(key)+len(value)+32)
	encoded = append(binary.AppendUvarint(append(encoded, 1<<3|2), uint64(len(key))), key...)
	encoded = binary.AppendUvarint(append(encoded, 2<<3), revision)
	encoded = binary.AppendUvarint(append(encoded, 3<<3), revision)
	encoded = append(encoded, 4<<3, 1)
	return append(binary.AppendUvarint(append(encoded, 5<<3|2), uint64(len(value))), value...)
}

func main() {
	path := os.Args[1]
	keys := must(strconv.Atoi(os.Args[2]))
	generation := must(strconv.Atoi(os.Args[3]))
	random := rand.New(rand.NewSource(1))
	value := make([]byte, valueSize)
	random.Read(value)

	db := must(bolt.Open(path, 0o600, &bolt.Options{NoSync: true, InitialMmapSize: 2 << 30}))
	var size int64
	for first := 0; first < keys; first += batchSize {
		check(db.Update(func(tx *bolt.Tx) error {
			// etcdutl needs this bucket, even if it is empty.
			must(tx.CreateBucketIfNotExists([]byte("meta")))
			bucket := must(tx.CreateBucketIfNotExists([]byte("key")))
			bucket.FillPercent = 1
			for index := first; index < min(first+batchSize, keys); index++ {
				key := fmt.Sprintf("/registry/%s/team-%d/application-%016x",
					resources[random.Intn(len(resources))], random.Intn(500), random.Uint64())
				value[0] = 0
				switch {
				case index == 0:
					key = "/registry/namespaces/kube-system"
				case index%100 == 1:
					value[0] = byte(generation)
				case index%100 == 2:
					key += strconv.Itoa(generation)
				}
				revision := uint64(index + 2)
				id := append(binary.BigEndian.AppendUint64(nil, revision), '_', 0, 0, 0, 0, 0, 0, 0, 0)
				check(bucket.Put(id, record(key, value, revision)))
			}
			return nil
		}))
	}
	check(db.View(func(tx *bolt.Tx) error {
		size = tx.Size()
		return nil
	}))
	check(db.Close())

	// A snapshot has only the pages in use, followed by their SHA-256.
	check(os.Truncate(path, size))
	file := must(os.OpenFile(path, os.O_RDWR, 0))
	hash := sha256.New()
	must(io.Copy(hash, file))
	must(file.Write(hash.Sum(nil)))
	check(file.Close())
}
