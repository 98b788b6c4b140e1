/* The service of the deployment files. It needs no shell. It prints one line when it starts, and one for SIGTERM.
 * With REPORTS_IGNORES_TERM it goes on after that. With REPORTS_EXIT_CODE it ends at once.
 * With an argument it is a check that passes. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv) {
    const char *code = getenv("REPORTS_EXIT_CODE");
    sigset_t term;
    int received;

    if (argc > 1) return 0;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    sigprocmask(SIG_BLOCK, &term, NULL);
    setvbuf(stdout, NULL, _IOLBF, 0);
    printf("works with token %s\n", getenv("REDLOCK_FENCING_TOKEN"));
    if (code) return atoi(code);
    do {
        sigwait(&term, &received);
        puts("got SIGTERM");
    } while (getenv("REPORTS_IGNORES_TERM"));
    return 0;
}
