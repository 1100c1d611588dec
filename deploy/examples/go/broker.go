// Package orders finds the master for the sender and the worker.
package orders

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/Azure/go-amqp"
)

func options() *amqp.ConnOptions {
	options := &amqp.ConnOptions{
		SASLType: amqp.SASLTypeAnonymous(),
		// The timeout reveals a master that is frozen or has lost power.
		IdleTimeout: 5 * time.Second,
	}
	if user := os.Getenv("BROKER_USER"); user != "" {
		options.SASLType = amqp.SASLTypePlain(user, os.Getenv("BROKER_PASSWORD"))
	}
	if path := os.Getenv("BROKER_CA"); path != "" {
		pem, err := os.ReadFile(path)
		if err != nil {
			log.Fatal(err)
		}
		options.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		options.TLSConfig.RootCAs.AppendCertsFromPEM(pem)
	}
	return options
}

// Connect tries each address in turn until the master answers.
func Connect() *amqp.Conn {
	brokers := cmp.Or(os.Getenv("BROKERS"), "127.0.0.1:5672,127.0.0.1:5673")
	for {
		for _, address := range strings.Split(brokers, ",") {
			time.Sleep(200 * time.Millisecond)
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			url := "amqp://" + address
			if rest, isTLS := strings.CutPrefix(address, "ssl://"); isTLS {
				url = "amqps://" + rest
			}
			conn, err := amqp.Dial(ctx, url, options())
			cancel()
			if err == nil {
				fmt.Println("connected to", address)
				return conn
			}
			// Only the master listens, so a refused connection is normal.
			if !errors.Is(err, syscall.ECONNREFUSED) {
				fmt.Fprintln(os.Stderr, address, err)
			}
		}
	}
}
