// Preloaded into a node: every name in .test means 127.0.0.1, but its lookup hangs while the file $SILENCE exists.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!name || !strstr(name, ".test")) return real(name, service, hints, found);
    while (access(getenv("SILENCE"), F_OK) == 0) usleep(100000);
    return real("127.0.0.1", service, hints, found);
}
