// The program for go-redis. ../workload.py has the protocol.
package main

import (
	"fmt"
	"os"

	"gopkg.in/redis.v5"
)

func main() {
	key, client := os.Args[1], connect(os.Args[2], os.Args[3:])
	for {
		var number int
		if _, err := fmt.Scanln(&number); err != nil {
			return
		}
		if err := book(client, key, number); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println("ok")
		}
	}
}

func connect(mode string, ports []string) *redis.Client {
	var addresses []string
	for _, port := range ports {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	// The default since version 8. Version 5 does not retry unless it is told to.
	const retries = 3
	if mode == "sentinel" {
		options := redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses, MaxRetries: retries}
		return redis.NewFailoverClient(&options)
	}
	return redis.NewClient(&redis.Options{Addr: addresses[0], MaxRetries: retries})
}

func book(client *redis.Client, key string, number int) error {
	if number%2 == 1 {
		return client.RPush(key, -number, number).Err()
	}
	_, err := client.TxPipelined(func(transaction *redis.Pipeline) error {
		transaction.RPush(key, -number)
		transaction.RPush(key, number)
		return nil
	})
	return err
}
