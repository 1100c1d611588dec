/* The floor of a confirmed send: only the socket hops and syncs that its durability requires.
 *
 *     floor PORT DIRECTORY REPLICAS
 *
 * The master reads a send, passes it to the replica processes, and writes and syncs its own log. Each replica writes, syncs
 * and answers. The master confirms after its own sync and the first answer. REPLICAS is 2, or 0 for a single node.
 * It speaks just enough STOMP for one producer of queue.c with one send in flight, and for at most one consumer, which receives
 * each message after its commit. Acknowledgements are discarded, and the log is never read.
 */
#include "loopback.h"

#include <pthread.h>
#include <sys/uio.h>

#define REPLICAS_MAX 2
#define REGION_BYTES (16 << 20)
#define PAGE_BYTES 4096
#define LARGE_WRITE_BYTES_MIN (64 << 10)
#define LARGE_FOLIO_BYTES (1 << 20)
/* The largest body of queue.c, and its headers. */
#define FRAME_BYTES_MAX ((4 << 20) + PAGE_BYTES)

/* A STOMP frame as the replicas receive it. The length lets them sync once for a frame that takes several reads. */
struct record {
    uint32_t size;
    char frame[FRAME_BYTES_MAX + 1];
};

/* The file has one circular region for small writes and one for large ones. The writes that zero a region decide the size of its
 * folios in the page cache, and a later write is fastest in folios of about its own size. */
struct log {
    int fd;
    off_t offsets[2];
};

static struct log master_log;
static _Atomic int consumer = -1;
static struct pollfd replicas[REPLICAS_MAX];
static int replica_count;

static void write_all(int fd, const void *bytes, size_t size) {
    if (write(fd, bytes, size) != (ssize_t)size) FAIL("write: %s", strerror(errno));
}

/* The file is allocated and zeroed beforehand, so that a sync has no metadata to write. */
static struct log create_log(const char *directory, int node) {
    static char zeros[LARGE_FOLIO_BYTES];
    char path[PAGE_BYTES];
    snprintf(path, sizeof path, "%s/log-%d", directory, node);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    if (fd < 0) FAIL("%s: %s", path, strerror(errno));
    for (int size = 0; size < REGION_BYTES; size += PAGE_BYTES) write_all(fd, zeros, PAGE_BYTES);
    for (int size = 0; size < REGION_BYTES; size += LARGE_FOLIO_BYTES) write_all(fd, zeros, LARGE_FOLIO_BYTES);
    if (fsync(fd) < 0) FAIL("%s: %s", path, strerror(errno));
    return (struct log){.fd = fd};
}

static void append(struct log *log, const void *bytes, ssize_t size) {
    int region = size >= LARGE_WRITE_BYTES_MIN;
    if (log->offsets[region] + size > REGION_BYTES) log->offsets[region] = 0;
    off_t offset = region * REGION_BYTES + log->offsets[region];
    if (pwrite(log->fd, bytes, size, offset) != size || fdatasync(log->fd) < 0) FAIL("log: %s", strerror(errno));
    log->offsets[region] += size;
}

static int listen_on(int port) {
    struct sockaddr_in address = loopback(port);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(fd, (struct sockaddr *)&address, sizeof address) < 0 || listen(fd, 8) < 0) FAIL("listen: %s", strerror(errno));
    return fd;
}

/* The length of the complete records at the start of `input`. */
static size_t complete_records(const char *input, size_t length) {
    size_t end = 0;
    for (uint32_t size; length - end >= sizeof size; end += sizeof size + size) {
        memcpy(&size, input + end, sizeof size);
        if (length - end < sizeof size + size) break;
    }
    return end;
}

/* Answers each sync with the count of durable bytes, and returns when the master ends. */
static void replicate(int master, struct log log) {
    static char input[sizeof(struct record)];
    uint64_t durable = 0;
    for (ssize_t count, length = 0; (count = read(master, input + length, sizeof input - length)) > 0;) {
        size_t size = complete_records(input, length += count);
        if (!size) continue;
        append(&log, input, size);
        durable += size;
        write_all(master, &durable, sizeof durable);
        memmove(input, input + size, length -= size);
    }
}

/* Returns the master's end of the connection. */
static int start_replica(struct log log) {
    struct sockaddr_in address;
    int listener = listen_on(0);
    getsockname(listener, (struct sockaddr *)&address, &(socklen_t){sizeof address});
    if (fork() == 0) {
        replicate(connect_to(ntohs(address.sin_port)), log);
        exit(0);
    }
    int fd = without_delay(accept(listener, NULL, NULL));
    close(listener);
    return fd;
}

static void wait_for_a_replica(uint64_t position) {
    for (uint64_t durable = 0; durable < position;) {
        poll(replicas, replica_count, -1);
        for (int index = 0; index < replica_count && durable < position; index++) {
            if (!replicas[index].revents) continue;
            uint64_t answers[512];
            ssize_t size = read(replicas[index].fd, answers, sizeof answers);
            if (size <= 0 || size % sizeof *answers) FAIL("a replica ended");
            durable = answers[size / sizeof *answers - 1];
        }
    }
}

static void commit(const struct record *record) {
    static uint64_t position;
    size_t size = sizeof record->size + record->size;
    for (int index = 0; index < replica_count; index++) write_all(replicas[index].fd, record, size);
    append(&master_log, record, size);
    if (replica_count) wait_for_a_replica(position += size);
}

/* The frame's length, or 0 once the client has gone. */
static size_t read_frame(int client, char *frame) {
    for (size_t size = 0;;) {
        ssize_t count = read(client, frame + size, FRAME_BYTES_MAX - size);
        if (count <= 0) return 0;
        frame[size += count] = 0;
        const char *body = strstr(frame, "\n\n"), *length = strstr(frame, "\ncontent-length:");
        if (body && size > body + 2 - frame + (length ? strtoul(strchr(length, ':') + 1, NULL, 10) : 0)) return size;
    }
}

static void confirm(int client, const char *frame) {
    char answer[128] = "CONNECTED\nversion:1.2\n\n";
    const char *receipt = strstr(frame, "\nreceipt:");
    if (receipt) {
        const char *id = strchr(receipt, ':') + 1;
        snprintf(answer, sizeof answer, "RECEIPT\nreceipt-id:%.*s\n\n", (int)strcspn(id, "\n"), id);
    }
    write_all(client, answer, strlen(answer) + 1);
}

static void deliver(struct record *record) {
    char head[] = "MESSAGE\nack:0";
    struct iovec parts[] = {{head, strlen(head)}, {record->frame + strlen("SEND"), record->size - strlen("SEND")}};
    if (writev(consumer, parts, 2) != (ssize_t)(parts[0].iov_len + parts[1].iov_len)) FAIL("the consumer has gone");
}

/* Unlike a producer's frames, several acknowledgements can arrive in one read. */
static void serve_consumer(int client, const char *subscription) {
    FILE *input = fdopen(dup(client), "r");
    char *frame = NULL;
    size_t capacity = 0;
    ssize_t size;
    consumer = client;
    confirm(client, subscription);
    do size = getdelim(&frame, &capacity, 0, input);
    while (size > 0 && strncmp(frame, "ACK\n", 4) == 0);
    consumer = -1;
    if (size > 0) confirm(client, frame);
    free(frame);
    fclose(input);
}

static void *serve(void *socket) {
    int client = (intptr_t)socket;
    struct record *record = malloc(sizeof *record);
    if (!record) FAIL("out of memory");
    while ((record->size = read_frame(client, record->frame))) {
        if (strncmp(record->frame, "SEND\n", 5) == 0) {
            commit(record);
            confirm(client, record->frame);
            if (consumer >= 0) deliver(record);
        } else if (strncmp(record->frame, "SUBSCRIBE\n", 10) == 0) {
            serve_consumer(client, record->frame);
        } else {
            confirm(client, record->frame);
        }
    }
    free(record);
    close(client);
    return NULL;
}

int main(int count, char **arguments) {
    if (count != 4) FAIL("usage: %s PORT DIRECTORY REPLICAS", arguments[0]);
    replica_count = atoi(arguments[3]);
    if (replica_count < 0 || replica_count > REPLICAS_MAX) FAIL("REPLICAS must be 0 to %d", REPLICAS_MAX);
    for (int index = 0; index < replica_count; index++) {
        replicas[index] = (struct pollfd){start_replica(create_log(arguments[2], index + 1)), POLLIN, 0};
    }
    master_log = create_log(arguments[2], 0);
    for (int listener = listen_on(atoi(arguments[1]));;) {
        pthread_t thread;
        intptr_t client = without_delay(accept(listener, NULL, NULL));
        if (pthread_create(&thread, NULL, serve, (void *)client) || pthread_detach(thread)) FAIL("cannot start a thread");
    }
}
