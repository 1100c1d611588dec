// go-amqp without options. test_default_clients.py describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/Azure/go-amqp"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	action, port, queue, prefix := os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	ctx := context.Background()
	conn := must(amqp.Dial(ctx, "amqp://127.0.0.1:"+port, nil))
	defer conn.Close()
	session := must(conn.NewSession(ctx, nil))
	if action == "receive" {
		receiver := must(session.NewReceiver(ctx, queue, nil))
		fmt.Println("ready")
		for {
			message := must(receiver.Receive(ctx, nil))
			fmt.Println(string(message.GetData()))
			check(receiver.AcceptMessage(ctx, message))
		}
	}
	sender := must(session.NewSender(ctx, queue, nil))
	for number := range must(strconv.Atoi(os.Args[6])) {
		body := fmt.Sprintf("%s-%d", prefix, number)
		check(sender.Send(ctx, amqp.NewMessage([]byte(body)), nil))
		fmt.Println(body)
		time.Sleep(5 * time.Millisecond)
	}
}
