// The guide's go-redis samples for Sentinel and for a cluster, extended into a loop that writes through a failover.
//
// Writes numbered values, records which were acknowledged, and at the end reads every one of them
// back from the current primary. The options given to NewFailoverClient are the sample's; only
// addresses and passwords come from the command line. In a cluster the label must contain a hash tag, so that several keys
// can be read at once. See ../README.md for the lines it prints.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const retryAfter = 50 * time.Millisecond

func main() {
	sentinels := flag.String("sentinels", "127.0.0.1:26379", "host:port,host:port,...")
	cluster := flag.String("cluster", "", "nodes of a cluster, instead of sentinels")
	server := flag.String("server", "", "host:port that follows the primary; uses default settings")
	name := flag.String("name", "mymaster", "name of the group")
	user := flag.String("user", "", "ACL user (default: default)")
	password := flag.String("password", "", "password of the servers")
	sentinelPassword := flag.String("sentinel-password", "", "password of the sentinels")
	directory := flag.String("tls", "", "directory with ca.crt, client.crt and client.key")
	label := flag.String("label", "go-redis", "part of every key")
	seconds := flag.Float64("seconds", 0, "run time (default: until stdin is closed)")
	pause := flag.Float64("pause-ms", 1, "pause between two writes")
	gap := flag.Int64("gap-ms", 300, "minimum gap to report")
	defaults := flag.Bool("defaults", false, "use the default settings of go-redis")
	flag.Parse()

	encryption, err := encryptionWith(*directory)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	ctx := context.Background()
	var rdb redis.UniversalClient
	if *server != "" {
		rdb = redis.NewClient(&redis.Options{Addr: *server, Password: *password})
	} else if *cluster != "" {
		rdb = redis.NewClusterClient(&redis.ClusterOptions{
			Addrs:        strings.Split(*cluster, ","),
			Username:     *user,
			Password:     *password,
			TLSConfig:    encryption,
			DialTimeout:  10 * time.Second,
			ReadTimeout:  5 * time.Second,
			WriteTimeout: 5 * time.Second,
			// By default, go-redis refreshes the slot map only once a minute when a node is unreachable.
			ClusterStateReloadInterval: time.Second,
		})
	} else {
		options := &redis.FailoverOptions{
			MasterName:       *name,
			SentinelAddrs:    strings.Split(*sentinels, ","),
			Username:         *user,
			Password:         *password,
			SentinelPassword: *sentinelPassword,
			TLSConfig:        encryption,
			DB:               0,
			DialTimeout:      10 * time.Second,
			ReadTimeout:      5 * time.Second,
			WriteTimeout:     5 * time.Second,
			PoolSize:         50,
			MinIdleConns:     10,
			MaxRetries:       3,
			MinRetryBackoff:  200 * time.Millisecond,
			MaxRetryBackoff:  5 * time.Second,
		}
		if *defaults {
			options = &redis.FailoverOptions{MasterName: *name, SentinelAddrs: options.SentinelAddrs}
		}
		rdb = redis.NewFailoverClient(options)
	}
	defer rdb.Close()

	var stopped atomic.Bool
	go func() {
		if *seconds > 0 {
			time.Sleep(time.Duration(*seconds * float64(time.Second)))
		} else {
			_, _ = io.Copy(io.Discard, os.Stdin)
		}
		stopped.Store(true)
	}()

	drill := record{label: *label, gapMs: *gap, Client: "go-redis", Errors: map[string]int{}}
	for !stopped.Load() {
		if err := drill.writeNext(ctx, rdb); err != nil {
			time.Sleep(retryAfter)
			continue
		}
		time.Sleep(time.Duration(*pause * float64(time.Millisecond)))
	}
	if err := drill.countLost(ctx, rdb); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	report, err := json.Marshal(drill)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println(string(report))
}
