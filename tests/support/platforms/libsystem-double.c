// The functions of macOS's libSystem that the Seatbelt sandbox calls, answered from Linux's /proc. The structures have the members of XNU's
// headers, so the compiler computes the offsets. A process counts as sandboxed if the double of sandbox-exec has set SEATBELT_READS in it.
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct rusage_info_v0 {
  uint8_t uuid[16];
  uint64_t user_time, system_time, pkg_idle_wkups, interrupt_wkups, pageins, wired_size, resident_size, phys_footprint, start, exit;
};
struct proc_taskinfo {
  uint64_t virtual_size, resident_size, total_user, total_system, threads_user, threads_system;
  int32_t policy, faults, pageins, cow_faults, messages_sent, messages_received, syscalls_mach, syscalls_unix, csw, threadnum, numrunning, priority;
};
struct timeval64 { int64_t seconds; int32_t microseconds; };
struct extern_proc {
  struct timeval64 starttime;
  void *vmspace, *sigacts;
  int32_t flag;
  int8_t stat;
  int32_t pid, oppid, dupfd;
  void *user_stack, *exit_thread;
  int32_t debugger, sigwait, estcpu, cpticks, pctcpu;
  void *wchan, *wmesg;
  uint32_t swtime, slptime;
  struct timeval64 realtimer[2], rtime;
  uint64_t uticks, sticks, iticks;
  int32_t traceflag;
  void *tracep;
  int32_t siglist;
  void *textvp;
  int32_t holdcnt;
  uint32_t sigmask, sigignore, sigcatch;
};
struct proc_fdinfo { int32_t fd; uint32_t type; };
struct vinfo_stat {
  uint32_t dev;
  uint16_t mode, nlink;
  uint64_t ino;
  uint32_t uid, gid;
  int64_t times[8], size, blocks;
  int32_t blksize;
  uint32_t flags, gen, rdev;
  int64_t spare[2];
};
struct vnode_fdinfowithpath {
  struct { uint32_t openflags, status; int64_t offset; int32_t type; uint32_t guardflags; } file;
  struct { struct vinfo_stat stat; int32_t type, pad, fsid[2]; } vnode;
  char path[1024];
};

static char text[1 << 16];

static size_t read_proc(int pid, const char *name) {
  char path[64];
  snprintf(path, sizeof path, "/proc/%d/%s", pid, name);
  int file = open(path, O_RDONLY | O_CLOEXEC);
  ssize_t size = file < 0 ? 0 : read(file, text, sizeof text - 1);
  if (file >= 0) close(file);
  text[size < 0 ? 0 : size] = 0;
  return size < 0 ? 0 : size;
}

static const char *status_field(int pid, const char *name) {
  read_proc(pid, "status");
  const char *at = strstr(text, name);
  return at == NULL ? "0" : at + strlen(name);
}

// Calls `add` for the numbers in a folder, and returns the bytes of the list.
static int list(const char *path, char *buffer, int size, int item_size, void (*add)(void *, int)) {
  DIR *folder = opendir(path);
  int used = 0;
  for (struct dirent *entry; folder != NULL && (entry = readdir(folder)) != NULL;) {
    if (entry->d_name[0] < '0' || entry->d_name[0] > '9' || (buffer != NULL && used + item_size > size)) continue;
    if (buffer != NULL) add(buffer + used, atoi(entry->d_name));
    used += item_size;
  }
  if (folder != NULL) closedir(folder);
  return used;
}

static void add_pid(void *item, int pid) { *(int32_t *)item = pid; }
static void add_descriptor(void *item, int fd) { *(struct proc_fdinfo *)item = (struct proc_fdinfo){fd, 1}; }

int proc_listpids(uint32_t type, uint32_t user, void *buffer, int size) {
  return type == 4 && user == getuid() ? list("/proc", buffer, size, 4, add_pid) : 0;
}

int proc_pid_rusage(int pid, int flavor, struct rusage_info_v0 *info) {
  if (flavor != 0) return -1;
  *info = (struct rusage_info_v0){.phys_footprint = 1024 * atoll(status_field(pid, "RssAnon:"))};
  return 0;
}

int proc_pidinfo(int pid, int flavor, uint64_t argument, void *buffer, int size) {
  char path[64];
  snprintf(path, sizeof path, "/proc/%d/fd", pid);
  if (flavor == 1) return list(path, buffer, size, sizeof(struct proc_fdinfo), add_descriptor);
  if (flavor != 4 || argument != 0 || size != sizeof(struct proc_taskinfo)) return 0;
  *(struct proc_taskinfo *)buffer = (struct proc_taskinfo){.threadnum = atoi(status_field(pid, "Threads:")), .numrunning = strncmp(status_field(pid, "State:"), "\tR", 2) == 0};
  return size;
}

int proc_pidfdinfo(int pid, int fd, int flavor, struct vnode_fdinfowithpath *info, int size) {
  char path[64];
  struct stat file, link;
  snprintf(path, sizeof path, "/proc/%d/fd/%d", pid, fd);
  if (flavor != 2 || size != sizeof *info || stat(path, &file) != 0 || lstat(path, &link) != 0 || !S_ISREG(file.st_mode)) return 0;
  *info = (struct vnode_fdinfowithpath){
    .file.openflags = link.st_mode & S_IWUSR ? 2 : 1,
    .vnode.stat = {.nlink = file.st_nlink, .ino = file.st_ino, .blocks = file.st_blocks},
  };
  return readlink(path, info->path, sizeof info->path - 1) < 0 ? 0 : size;
}

int sysctl(int *name, unsigned count, struct extern_proc *old, size_t *size, void *replacement, size_t replacement_size) {
  if (count != 4 || name[0] != 1 || name[1] != 14 || name[2] != 1 || *size != 648 || replacement != NULL || replacement_size != 0) return -1;
  old->stat = status_field(name[3], "State:\t")[0] == 'T' ? 4 : 2;
  old->sigcatch = strtoull(status_field(name[3], "SigCgt:"), NULL, 16);
  return 0;
}

int sandbox_check(int pid, const char *operation, int type, ...) {
  if (strcmp(operation, "file-read-data") != 0 || type != 0x40000001) return -1;
  va_list rest;
  va_start(rest, type);
  const char *path = va_arg(rest, const char *);
  va_end(rest);
  size_t size = read_proc(pid, "environ");
  const char *reads = memmem(text, size, "SEATBELT_READS=", 15);
  return reads != NULL && strstr(reads, path) == NULL;
}
