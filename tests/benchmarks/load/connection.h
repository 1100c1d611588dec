/* A buffered, non-blocking client connection, with or without TLS, and the interface of the protocols on top of it. */
#pragma once
#include "loopback.h"

#include <openssl/ssl.h>
#include <stdarg.h>

/* A connection writes once it has this much output, and reads at least this much at a time. */
#define BATCH_BYTES (256 << 10)
#define HEADER_BYTES_MAX 512
/* Unacknowledged messages that a consumer may hold. */
#define PREFETCH 1000

struct buffer {
    char *bytes;
    size_t start, end, capacity;
};

struct connection {
    int fd;
    SSL *tls;
    struct buffer input, output;
    const char *queue;
    /* Unique among the connections of all runs. */
    uint64_t id;
    /* A producer's unconfirmed sends, or the messages that a pulling consumer has requested and not received. */
    int64_t outstanding;
    /* Messages that a consumer may still request. */
    int64_t quota;
    bool is_consumer, is_topic, is_ready, is_closed;
};

struct protocol {
    /* Whether the server sends a line in clear text before the TLS handshake. */
    bool greets_before_tls;
    /* Writes the handshake. `parse` sets `is_ready` when the broker has accepted it. */
    void (*open)(struct connection *);
    /* Writes what precedes a body. The broker's confirmation will carry `number`. */
    void (*begin_send)(struct connection *, uint64_t number, size_t size);
    void (*end_send)(struct connection *);
    /* Handles the first frame and returns its length, or 0 if it is incomplete. The input is followed by a zero byte. */
    size_t (*parse)(struct connection *, const char *input, size_t length);
    /* Writes a last request. `parse` sets `is_closed` when the broker has read everything before it. */
    void (*close)(struct connection *);
};

/* The generator defines these. `on_message` returns whether to acknowledge the message. */
static void on_confirmation(struct connection *, uint64_t number);
static bool on_message(const char *body, size_t size);

static size_t buffered(const struct buffer *buffer) {
    return buffer->end - buffer->start;
}

/* Returns space for `size` more bytes and a terminating zero. */
static char *reserve(struct buffer *buffer, size_t size) {
    if (buffer->start == buffer->end) buffer->start = buffer->end = 0;
    if (buffer->end + size >= buffer->capacity && buffer->start) {
        memmove(buffer->bytes, buffer->bytes + buffer->start, buffered(buffer));
        buffer->end -= buffer->start;
        buffer->start = 0;
    }
    if (buffer->end + size >= buffer->capacity) {
        buffer->capacity = 2 * (buffer->end + size);
        if (!(buffer->bytes = realloc(buffer->bytes, buffer->capacity))) FAIL("out of memory");
    }
    return buffer->bytes + buffer->end;
}

static void put(struct connection *connection, const void *bytes, size_t size) {
    memcpy(reserve(&connection->output, size), bytes, size);
    connection->output.end += size;
}

__attribute__((format(printf, 2, 3))) static void put_text(struct connection *connection, const char *format, ...) {
    va_list values;
    va_start(values, format);
    int size = vsnprintf(reserve(&connection->output, HEADER_BYTES_MAX), HEADER_BYTES_MAX, format, values);
    va_end(values);
    if (size >= HEADER_BYTES_MAX) FAIL("a header exceeds %d bytes", HEADER_BYTES_MAX);
    connection->output.end += size;
}

static bool starts_with(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* The certificate is not verified: the benchmark has started the broker itself, on loopback. */
static void start_tls(struct connection *connection, bool skips_greeting) {
    static SSL_CTX *context;
    if (!context) context = SSL_CTX_new(TLS_client_method());
    for (char byte = 0; skips_greeting && byte != '\n';) {
        if (read(connection->fd, &byte, 1) != 1) FAIL("the broker sent no greeting");
    }
    SSL *tls = connection->tls = SSL_new(context);
    SSL_set_fd(tls, connection->fd);
    /* One cipher for every broker. */
    SSL_set_min_proto_version(tls, TLS1_3_VERSION);
    SSL_set_ciphersuites(tls, "TLS_AES_128_GCM_SHA256");
    SSL_set_mode(tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_set_read_ahead(tls, 1);
    SSL_set_default_read_buffer_len(tls, BATCH_BYTES);
    if (SSL_connect(tls) != 1) FAIL("the TLS handshake failed");
}

/* The result of a read or write, with 0 if it would block. */
static size_t transferred(struct connection *connection, ssize_t count) {
    if (count > 0) return count;
    if (connection->tls) {
        int error = SSL_get_error(connection->tls, count);
        if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return 0;
    } else if (count < 0 && errno == EAGAIN) {
        return 0;
    }
    FAIL("the broker closed a connection");
}

static void flush(struct connection *connection) {
    struct buffer *output = &connection->output;
    for (size_t count = 1; count && buffered(output); output->start += count) {
        const char *bytes = output->bytes + output->start;
        count = transferred(connection, connection->tls ? SSL_write(connection->tls, bytes, buffered(output))
                                                        : write(connection->fd, bytes, buffered(output)));
    }
}

static void receive(struct connection *connection, const struct protocol *protocol) {
    struct buffer *input = &connection->input;
    size_t count;
    do {
        char *space = reserve(input, BATCH_BYTES);
        count = transferred(connection, connection->tls ? SSL_read(connection->tls, space, BATCH_BYTES)
                                                        : read(connection->fd, space, BATCH_BYTES));
        input->end += count;
        input->bytes[input->end] = 0;
        for (size_t length = 1; length && buffered(input); input->start += length) {
            length = protocol->parse(connection, input->bytes + input->start, buffered(input));
        }
    } while (count && !connection->is_closed && connection->tls && SSL_has_pending(connection->tls));
}
