/* The service of the deployment files. It needs no shell. It prints one line when it starts, and one for SIGTERM.
 * With REPORTS_IGNORES_TERM it goes on after that. With REPORTS_EXIT_CODE it ends at once.
 * Under systemd's watchdog it pings, until SIGUSR1 makes it hang. SIGABRT then ends it.
 * With an argument it is a check that passes. */
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static void ping(const char *name) {
    static const char message[] = "READY=1\nWATCHDOG=1";
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int file = socket(AF_UNIX, SOCK_DGRAM, 0);

    strncpy(address.sun_path, name, sizeof address.sun_path - 1);
    if (name[0] == '@') address.sun_path[0] = 0;
    sendto(file, message, strlen(message), 0, (struct sockaddr *)&address,
           offsetof(struct sockaddr_un, sun_path) + strlen(name));
    close(file);
}

int main(int argc, char **argv) {
    const char *code = getenv("REPORTS_EXIT_CODE");
    const char *watchdog = getenv("WATCHDOG_USEC") ? getenv("NOTIFY_SOCKET") : NULL;
    const struct timespec interval = {.tv_nsec = 200000000};
    sigset_t signals;

    if (argc > 1) return 0;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    if (watchdog) {
        sigaddset(&signals, SIGUSR1);
        sigaddset(&signals, SIGABRT);
    }
    sigprocmask(SIG_BLOCK, &signals, NULL);
    setvbuf(stdout, NULL, _IOLBF, 0);
    printf("works with token %s\n", getenv("REDLOCK_FENCING_TOKEN"));
    if (code) return atoi(code);
    if (watchdog) puts("pings the watchdog");
    for (;;) {
        if (watchdog) ping(watchdog);
        switch (sigtimedwait(&signals, NULL, watchdog ? &interval : NULL)) {
        case SIGUSR1:
            watchdog = NULL;
            break;
        case SIGABRT:
            puts("got SIGABRT");
            return 1;
        case SIGTERM:
            puts("got SIGTERM");
            if (!getenv("REPORTS_IGNORES_TERM")) return 0;
        }
    }
}
