/* The parts that the AMQP and MQTT load generators share.
 *
 * A generator runs pairs of one producer and one consumer, each pair on its own destination. Every body starts with its
 * sequence number. After the given time it waits for the outstanding messages, and prints one JSON object. It fails if a
 * message is lost, duplicated or reordered.
 *
 * With `count=N` instead of the time, each pair sends N messages. The generator then pauses before the first message and after
 * the last: it prints an empty line and waits for one, so that the caller can measure without the connections' setup.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define PAIRS_MAX 256
#define BODY_BYTES_MAX 16384
/* A producer pauses when its consumer is this far behind, so the rate is one that the broker can sustain. */
#define BACKLOG_MAX 2000
#define SILENCE_MS_MAX 30000

#define FAIL(...) (fprintf(stderr, __VA_ARGS__), fputc('\n', stderr), exit(1))

struct options {
    int port, pairs, window, body_bytes;
    double seconds;
    uint64_t count;
    const char *prefix;
};

struct tally {
    uint64_t sent, confirmed, received;
};

static struct options options;
static struct tally tallies[PAIRS_MAX];
/* Zero until every consumer has subscribed. */
static double started;
static bool is_sending;

static double clock_seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static void read_options(int count, char **arguments, int expected, const char *more) {
    if (count != expected) FAIL("usage: %s PORT PREFIX PAIRS WINDOW BODY_BYTES SECONDS|count=N %s", arguments[0], more);
    options = (struct options){
        .port = atoi(arguments[1]),
        .prefix = arguments[2],
        .pairs = atoi(arguments[3]),
        .window = atoi(arguments[4]),
        .body_bytes = atoi(arguments[5]),
        .seconds = atof(arguments[6]),
    };
    sscanf(arguments[6], "count=%lu", &options.count);
    if (options.pairs < 1 || options.pairs > PAIRS_MAX) FAIL("PAIRS must be 1 to %d", PAIRS_MAX);
    if (options.window < 1 || options.window > BACKLOG_MAX) FAIL("WINDOW must be 1 to %d", BACKLOG_MAX);
    if (options.body_bytes < 8 || options.body_bytes > BODY_BYTES_MAX) FAIL("BODY_BYTES must be 8 to %d", BODY_BYTES_MAX);
    if (strlen(options.prefix) > 100) FAIL("PREFIX is too long");
}

static int connect_to_broker(void) {
    struct sockaddr_in address = {AF_INET, htons(options.port), {htonl(INADDR_LOOPBACK)}, {0}};
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) < 0) FAIL("connect: %s", strerror(errno));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    fcntl(fd, F_SETFL, O_NONBLOCK);
    return fd;
}

/* The result of a read or write, with 0 if it would block. */
static size_t transferred(ssize_t count) {
    if (count < 0 && errno == EAGAIN) return 0;
    if (count <= 0) FAIL("the broker closed a connection: %s", count ? strerror(errno) : "end of stream");
    return count;
}

static void pause_for_caller(void) {
    if (!options.count) return;
    putchar('\n');
    fflush(stdout);
    getchar();
}

static void start(void) {
    pause_for_caller();
    started = clock_seconds(CLOCK_MONOTONIC);
    is_sending = true;
}

static bool may_send(const struct tally *tally) {
    if (options.count && tally->sent == options.count) return false;
    return is_sending && tally->sent - tally->confirmed < (uint64_t)options.window &&
           tally->sent - tally->received < BACKLOG_MAX;
}

static void receive_body(struct tally *tally, const void *body) {
    uint64_t number;
    memcpy(&number, body, sizeof number);
    if (number != tally->received) FAIL("received message %lu instead of %lu", number, tally->received);
    tally->received++;
}

static bool is_finished(void) {
    if (!started) return false;
    is_sending = clock_seconds(CLOCK_MONOTONIC) < started + options.seconds;
    for (int pair = 0; options.count && pair < options.pairs; pair++) is_sending |= tallies[pair].sent < options.count;
    for (int pair = 0; pair < options.pairs && !is_sending; pair++) {
        if (tallies[pair].confirmed != tallies[pair].sent || tallies[pair].received != tallies[pair].sent) return false;
    }
    return !is_sending;
}

static void wait_for_sockets(struct pollfd *sockets, int count) {
    if (poll(sockets, count, SILENCE_MS_MAX) > 0) return;
    for (int pair = 0; pair < options.pairs; pair++) {
        struct tally *tally = &tallies[pair];
        fprintf(stderr, "sent %lu, confirmed %lu, received %lu\n", tally->sent, tally->confirmed, tally->received);
    }
    FAIL("the broker was silent for %d ms", SILENCE_MS_MAX);
}

static void report(void) {
    pause_for_caller();
    uint64_t messages = 0;
    for (int pair = 0; pair < options.pairs; pair++) messages += tallies[pair].received;
    printf("{\"messages\": %lu, \"seconds\": %f, \"cpu_seconds\": %f}\n", messages,
           clock_seconds(CLOCK_MONOTONIC) - started, clock_seconds(CLOCK_PROCESS_CPUTIME_ID));
}
