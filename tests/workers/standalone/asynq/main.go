// An asynq worker or producer. It connects to REDIS_URL, and writes the files that tests/README.md describes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
)

const interval = 100 * time.Millisecond

func record(name string, line any) {
	file, err := os.OpenFile(filepath.Join(os.Getenv("JOURNAL"), name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	fmt.Fprintln(file, line)
}

func work(server asynq.RedisConnOpt) {
	complete := func(_ context.Context, task *asynq.Task) error {
		record("completed", string(task.Payload()))
		return nil
	}
	// An interrupted task is retried when its lease has expired. The default delay would add up to 45 s.
	retryDelay := func(int, error, *asynq.Task) time.Duration { return time.Second }
	config := asynq.Config{Concurrency: 2, RetryDelayFunc: retryDelay}
	log.Fatal(asynq.NewServer(server, config).Run(asynq.HandlerFunc(complete)))
}

func produce(server asynq.RedisConnOpt) {
	client := asynq.NewClient(server)
	for number := 1; ; number++ {
		if _, err := client.Enqueue(asynq.NewTask("complete", []byte(strconv.Itoa(number)))); err != nil {
			record("errors", err)
		} else {
			record("accepted", number)
		}
		time.Sleep(interval)
	}
}

func main() {
	server, err := asynq.ParseRedisURI(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	map[string]func(asynq.RedisConnOpt){"worker": work, "producer": produce}[os.Args[1]](server)
}
