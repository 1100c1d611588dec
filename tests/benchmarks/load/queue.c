/* Queue load over STOMP or NATS JetStream, so that both sides of a comparison have the same client.
 *
 *     queue protocol=stomp|nats port=N tls=0|1 queue=NAME producers=N consumers=N window=N size=BYTES
 *           rate=PER_SECOND count=N warm_up=SECONDS seconds=SECONDS mode=SYNC|TOPIC
 *
 * Producers and consumers share one queue, each on its own connection. A producer has at most `window` unconfirmed sends.
 * With a `rate`, sends follow a fixed schedule, and latency counts from the scheduled time, so a stall delays every send
 * that was due during it. With a `count` instead of a duration, it fills the queue (no consumers) or drains it (no
 * producers). It prints one JSON object, and fails if a message is lost, duplicated or has the wrong size.
 * `mode=TOPIC` uses a topic instead, over STOMP and with one consumer.
 */
#include "nats.h"
#include "stomp.h"

#include <sys/prctl.h>

#define CONNECTIONS_MAX 512
#define MESSAGES_MAX (1 << 25)
/* Producers pause when the consumers are this far behind, so the rate is one that the broker can sustain. */
#define BACKLOG_MAX 2000
#define BACKLOG_BYTES_MAX (32 << 20)
/* Bodies are consecutive slices of this much random data, which exceeds the window of any block compressor. */
#define RANDOM_BYTES (8 << 20)
#define SILENCE_NS_MAX (30 * SECOND_NS)

/* The start of every body. */
struct stamp {
    uint64_t run, number;
};

static struct {
    int64_t producers, consumers, window, size, rate, count;
} load;
static const struct protocol *protocol;
static struct connection connections[CONNECTIONS_MAX];
static int connection_count;
static uint64_t run, random_words[RANDOM_BYTES / 8];
static int64_t sent, confirmed, received, backlog_max;
/* `now` is the time of the last wake-up. Messages count from `measure_from` until `measure_until`. */
static int64_t now, started, measure_from, measure_until;
static int64_t measured, latency_count;
/* Only the pages that a run touches take memory. */
static int64_t due_at[MESSAGES_MAX];
static int32_t latencies_us[MESSAGES_MAX];
static bool has_arrived[MESSAGES_MAX];

static const char *option(char **arguments, const char *name) {
    for (; *arguments; arguments++) {
        if (starts_with(*arguments, name)) return *arguments + strlen(name);
    }
    FAIL("missing argument %sVALUE; queue.c lists the arguments", name);
}

static bool is_measured(int64_t time) {
    return measure_from <= time && time < measure_until;
}

static void on_confirmation(struct connection *producer, uint64_t number) {
    if (number >= (uint64_t)sent) FAIL("message %lu was confirmed, but not sent", number);
    producer->outstanding--;
    confirmed++;
    measured += !load.consumers && is_measured(now);
    if (is_measured(due_at[number])) latencies_us[latency_count++] = (now - due_at[number]) / 1000;
}

static bool on_message(const char *body, size_t size) {
    struct stamp stamp = {0};
    if (!load.producers && received == load.count) return false;
    if (size >= sizeof stamp) memcpy(&stamp, body, sizeof stamp);
    /* A broker may redeliver a message whose acknowledgement was the last thing that an earlier run wrote. */
    if (load.producers && stamp.run != run) return true;
    if (size != (size_t)load.size || stamp.number >= MESSAGES_MAX) FAIL("a message was changed");
    if (has_arrived[stamp.number]) FAIL("message %lu arrived twice", stamp.number);
    has_arrived[stamp.number] = true;
    received++;
    measured += is_measured(now);
    return true;
}

static int64_t next_due(void) {
    return load.rate ? started + sent * SECOND_NS / load.rate : now;
}

static bool has_more_to_send(void) {
    return load.producers && (load.count ? sent < load.count : next_due() < measure_until);
}

static bool may_send(const struct connection *connection) {
    return started && !connection->is_consumer && has_more_to_send() && next_due() <= now &&
           connection->outstanding < load.window && (!load.consumers || sent - received < backlog_max);
}

static void send_message(struct connection *producer) {
    if (sent == MESSAGES_MAX) FAIL("more than %d messages: shorten the run", MESSAGES_MAX);
    struct stamp stamp = {run, sent};
    due_at[sent] = next_due();
    protocol->begin_send(producer, sent, load.size);
    put(producer, &stamp, sizeof stamp);
    put(producer, (char *)random_words + sent * load.size % (RANDOM_BYTES - load.size), load.size - sizeof stamp);
    protocol->end_send(producer);
    producer->outstanding++;
    sent++;
}

/* Sends what is due, waits for the broker or the next scheduled send, and handles the input. */
static void step(void) {
    static struct pollfd sockets[CONNECTIONS_MAX];
    for (int index = 0; index < connection_count; index++) {
        struct connection *connection = &connections[index];
        while (may_send(connection) && buffered(&connection->output) < BATCH_BYTES) send_message(connection);
        if (!connection->is_closed) flush(connection);
        short events = POLLIN | (buffered(&connection->output) || may_send(connection) ? POLLOUT : 0);
        sockets[index] = (struct pollfd){connection->is_closed ? -1 : connection->fd, events, 0};
    }
    bool is_scheduled = started && has_more_to_send() && next_due() > now;
    int64_t wait = is_scheduled ? next_due() - clock_ns(CLOCK_MONOTONIC) : SILENCE_NS_MAX;
    if (wait < 0) wait = 0;
    if (ppoll(sockets, connection_count, &(struct timespec){wait / SECOND_NS, wait % SECOND_NS}, NULL) == 0 && !is_scheduled) {
        FAIL("the broker is silent: sent %ld, confirmed %ld, received %ld", sent, confirmed, received);
    }
    now = clock_ns(CLOCK_MONOTONIC);
    for (int index = 0; index < connection_count; index++) {
        if (sockets[index].revents & ~POLLOUT) receive(&connections[index], protocol);
    }
}

static bool is_finished(void) {
    int64_t expected = !load.consumers ? 0 : load.producers ? sent : load.count;
    return !has_more_to_send() && confirmed == sent && received == expected;
}

static void read_load(char **arguments) {
    protocol = strcmp(option(arguments, "protocol="), "nats") == 0 ? &NATS : &STOMP;
    load.producers = atol(option(arguments, "producers="));
    load.consumers = atol(option(arguments, "consumers="));
    load.window = atol(option(arguments, "window="));
    load.size = atol(option(arguments, "size="));
    load.rate = atol(option(arguments, "rate="));
    load.count = atol(option(arguments, "count="));
    connection_count = load.producers + load.consumers;
    if (connection_count < 1 || connection_count > CONNECTIONS_MAX) FAIL("use 1 to %d connections", CONNECTIONS_MAX);
    if (load.size < (int64_t)sizeof(struct stamp) || load.size > RANDOM_BYTES / 2) FAIL("size must be 16 B to 4 MiB");
    backlog_max = BACKLOG_BYTES_MAX / load.size < BACKLOG_MAX ? BACKLOG_BYTES_MAX / load.size : BACKLOG_MAX;
}

static void fill_with_random_words(void) {
    uint64_t state = run;
    for (size_t index = 0; index < RANDOM_BYTES / 8; index++) {
        state ^= state << 13;
        state ^= state >> 7;
        random_words[index] = state ^= state << 17;
    }
}

static void open_connections(char **arguments) {
    for (int index = 0; index < connection_count; index++) {
        struct connection *connection = &connections[index];
        *connection = (struct connection){
            .fd = connect_to(atoi(option(arguments, "port="))),
            .queue = option(arguments, "queue="),
            .id = run + index,
            .quota = load.count ? load.count : INT64_MAX,
            .is_consumer = index >= load.producers,
            .is_topic = strcmp(option(arguments, "mode="), "TOPIC") == 0,
        };
        if (atoi(option(arguments, "tls="))) start_tls(connection, protocol->greets_before_tls);
        fcntl(connection->fd, F_SETFL, O_NONBLOCK);
        protocol->open(connection);
        flush(connection);
    }
}

static int ascending(const void *left, const void *right) {
    return *(const int32_t *)left - *(const int32_t *)right;
}

static void report(int64_t cpu_ns) {
    int64_t messages = load.consumers ? received : confirmed;
    qsort(latencies_us, latency_count, sizeof *latencies_us, ascending);
    printf("{\"per_second\": %.1f, \"messages\": %ld, \"client_us\": %.1f, \"p50_us\": %d, \"latencies_us\": [",
           1e9 * measured / (measure_until - measure_from), messages, cpu_ns / 1e3 / messages, latencies_us[latency_count / 2]);
    for (int64_t index = 0; load.rate && index < latency_count; index++) printf(index ? ",%d" : "%d", latencies_us[index]);
    puts("]}");
}

int main(int count, char **arguments) {
    (void)count;
    signal(SIGPIPE, SIG_IGN);
    /* The default slack of 50 µs would be added to the latency of every scheduled send. */
    prctl(PR_SET_TIMERSLACK, 1);
    read_load(arguments);
    run = clock_ns(CLOCK_REALTIME);
    fill_with_random_words();
    /* A backlog starts to arrive during the handshake. */
    if (load.count) measure_from = clock_ns(CLOCK_MONOTONIC), measure_until = INT64_MAX;
    open_connections(arguments);
    for (int index = 0; index < connection_count; index++) {
        while (!connections[index].is_ready) step();
    }
    started = now;
    if (!load.count) {
        measure_from = started + atof(option(arguments, "warm_up=")) * SECOND_NS;
        measure_until = measure_from + atof(option(arguments, "seconds=")) * SECOND_NS;
    }
    int64_t cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    while (!is_finished()) step();
    cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID) - cpu_ns;
    if (load.count) measure_until = now;
    for (int index = 0; index < connection_count; index++) protocol->close(&connections[index]);
    for (int index = 0; index < connection_count; index++) {
        while (!connections[index].is_closed) step();
    }
    report(cpu_ns);
}
