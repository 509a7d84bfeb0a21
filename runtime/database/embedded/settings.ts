import { objectReserve } from '#runtime/os/disk-space.ts';

/**
 * Keeps shared memory out of /dev/shm. logind deletes a user's files there at logout (RemoveIPC), and no connection could then be opened
 * until the server restarts. Dynamic shared memory is preallocated in the main segment, and overflows to files in the data folder.
 */
const SHARED_MEMORY = { dynamic_shared_memory_type: 'mmap', min_dynamic_shared_memory: '16MB' };

/**
 * The embedded server's settings. They are passed on the command line, so they override its configuration files. They are sized for a
 * laptop that also does other work, and keep PostgreSQL's default durability (fsync, checksums).
 */
export function serverSettings(port: number, token: string, diskBytes = Infinity): readonly string[] {
  const walMiB = Math.min(512, Math.floor(objectReserve(diskBytes) / 1024 ** 2));
  const settings: Record<string, string | number> = {
    port,
    // Identifies the server; see `identity.ts`.
    cluster_name: token,
    listen_addresses: '127.0.0.1',
    unix_socket_directories: '',
    max_connections: 50,
    shared_buffers: '64MB',
    // The write-ahead log must fit into the space that the object store leaves free.
    max_wal_size: `${walMiB}MB`,
    min_wal_size: `${Math.min(80, walMiB)}MB`,
    fsync: 'on',
    synchronous_commit: 'on',
    full_page_writes: 'on',
    ...(process.platform === 'linux' && SHARED_MEMORY),
    // A crashed backend then resets all connections instead of stopping the server.
    restart_after_crash: 'on',
    // Statements are short, so compiling them costs more than it saves.
    jit: 'off',
    TimeZone: 'UTC',
    log_timezone: 'UTC',
    log_destination: 'stderr',
    logging_collector: 'off',
    log_line_prefix: '%m [%p] ',
    log_checkpoints: 'off',
  };
  return Object.entries(settings).flatMap(([name, value]) => ['-c', `${name}=${value}`]);
}
