/* The service of the manifests. While it works, it reports to witness.py ten times a second.
 *
 *   reports        works until SIGTERM, and then cleans up for half a second
 *   reports JOB    works for half a second, under the name JOB */
#include <arpa/inet.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

static volatile sig_atomic_t is_stopping;

static void stop(int number) {
    (void)number;
    is_stopping = 1;
}

/* All pods share this clock, because they run on one machine. */
static double now(void) {
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

int main(int argc, char **argv) {
    const struct sockaddr_in witness = {
        .sin_family = AF_INET, .sin_port = htons(WITNESS_PORT), .sin_addr.s_addr = inet_addr(WITNESS_ADDRESS)};
    const int is_job = argc > 1;
    const int link = socket(AF_INET, SOCK_DGRAM, 0);
    const double start = now();
    int last_reports = 5;
    char pod[256];

    if (gethostname(pod, sizeof pod) || connect(link, (const struct sockaddr *)&witness, sizeof witness)) {
        perror("reports");
        return 1;
    }

    signal(SIGTERM, stop);
    while (last_reports > 0) {
        dprintf(link, "%s %s %.6f %.6f\n", is_job ? argv[1] : "reports", pod, start, now());
        if (is_job || is_stopping) last_reports--;
        if (last_reports > 0) usleep(100000);
    }
    return 0;
}
