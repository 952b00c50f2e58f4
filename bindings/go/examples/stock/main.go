// Stock keeps the stock of each article in a compacted log, and changes it by conditional appends.
//
// Usage: stock DIR
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	klog "klog/bindings/go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Any number of goroutines may call add: if another one changes the article first, it tries again.
func add(table *klog.Table, stock *klog.Log, article string, amount int) {
	for {
		key, count, offset := []byte(article), 0, klog.KeyAbsent
		old, err := table.Get(key)
		check(err)
		if old != nil {
			count, err = strconv.Atoi(string(old.Value))
			check(err)
			offset = old.Offset
		}
		_, err = table.AppendIf(stock, key, offset, []klog.Record{{Key: key, Value: fmt.Append(nil, count+amount)}}, nil)
		if !errors.Is(err, klog.ErrKeyMismatch) {
			check(err)
			return
		}
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: stock DIR")
	}
	ctx := context.Background()
	manager, err := klog.Open(ctx, os.Args[1:], &klog.Options{CreateDirs: true})
	check(err)
	stock, err := manager.Log("stock", 0, &klog.LogOptions{Create: true, Config: klog.Config{"cleanup.policy": "compact"}})
	check(err)
	table, err := manager.Table(ctx, "stock", 0, nil)
	check(err)
	add(table, stock, "tea", 10)
	add(table, stock, "rice", 4)
	add(table, stock, "tea", -3)
	count, err := table.Count()
	check(err)
	fmt.Println(count, "articles")
	for record, err := range table.All(ctx) {
		check(err)
		fmt.Printf("%s %s\n", record.Key, record.Value)
	}
	check(manager.Close())
}
