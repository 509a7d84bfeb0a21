import { watchMemory } from '#runtime/os/memory-watch.ts';
import { preferForOomKill, ownBytes } from '#runtime/os/process-memory.ts';

/** The guard process that `guardServer` starts. Its arguments are the server's process id and its memory limit in bytes. */

const [server = 0, maxBytes = 0] = process.argv.slice(2).map(Number);

// The agent is gone.
process.on('disconnect', () => {
  try {
    process.kill(server, 'SIGKILL');
  } catch {
    // The server has already exited.
  }
  process.exit();
});
preferForOomKill(server);
if (process.platform === 'linux') {
  watchMemory({ limit: () => maxBytes, used: () => ownBytes(server), exceeded: (usedBytes) => process.send?.(usedBytes) });
}
