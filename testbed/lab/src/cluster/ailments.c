/* Preloaded into a node. Each ailment lasts while a file of its name exists in the directory $AILMENTS. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* Declares `real`, the function that this library replaces. */
#define REAL(name) \
	static __typeof__(name) *real; \
	if (!real) \
		real = dlsym(RTLD_NEXT, #name)

static int has(const char *ailment) {
	const char *directory = getenv("AILMENTS");
	char path[PATH_MAX];
	int saved = errno, found;
	snprintf(path, sizeof path, "%s/%s", directory ? directory : "", ailment);
	found = directory && access(path, F_OK) == 0;
	errno = saved;
	return found;
}

static void wait_while(const char *ailment) {
	while (has(ailment))
		usleep(10000);
}

/* Returns whether the sync fails. */
static int before_sync(void) {
	wait_while("StalledDisk");
	if (has("SlowDisk"))
		usleep(100000);
	if (!has("FailingDisk"))
		return 0;
	errno = EIO;
	return 1;
}

int fsync(int fd) {
	REAL(fsync);
	return before_sync() ? -1 : real(fd);
}

int fdatasync(int fd) {
	REAL(fdatasync);
	return before_sync() ? -1 : real(fd);
}

/* Returns whether a write fails because the file cannot grow. A negative offset means the file's position. */
static int lacks_space(int fd, off_t offset, size_t length) {
	static __thread time_t checked;
	static __thread int is_full;
	struct stat file;
	/* Packets are written too, so a healthy node checks only once per second. */
	if (is_full || checked != time(NULL)) {
		checked = time(NULL);
		is_full = has("FullDisk");
	}
	/* Files in memory have no links, and those in /proc have a block size of 1024. */
	if (!is_full || fd <= STDERR_FILENO || fstat(fd, &file) || !S_ISREG(file.st_mode) || !file.st_nlink ||
	    file.st_blksize == 1024)
		return 0;
	if ((offset < 0 ? lseek(fd, 0, SEEK_CUR) : offset) + (off_t)length <= file.st_size)
		return 0;
	errno = ENOSPC;
	return 1;
}

int posix_fallocate(int fd, off_t offset, off_t length) {
	REAL(posix_fallocate);
	return lacks_space(fd, offset, length) ? ENOSPC : real(fd, offset, length);
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
	REAL(pwrite64);
	return lacks_space(fd, offset, length) ? -1 : real(fd, bytes, length, offset);
}

ssize_t write(int fd, const void *bytes, size_t length) {
	REAL(write);
	if (fd == STDERR_FILENO)
		wait_while("BlockedLog");
	return lacks_space(fd, -1, length) ? -1 : real(fd, bytes, length);
}

int epoll_wait(int epoll, struct epoll_event *events, int most, int timeout) {
	static __thread char thread[16];
	REAL(epoll_wait);
	if (!thread[0])
		prctl(PR_GET_NAME, thread);
	if (strncmp(thread, "actix-rt", 8) == 0)
		wait_while("HungControlThread");
	return real(epoll, events, most, timeout);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
	REAL(clock_gettime);
	int result = real(clock, time);
	if (result == 0 && clock == CLOCK_REALTIME && has("ClockBehind"))
		time->tv_sec -= 365 * 86400;
	return result;
}
