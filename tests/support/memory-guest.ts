import { runInGuest } from './linux-guest.ts';

const SCRIPT = `
cd /sys/fs/cgroup && echo '+memory +pids +cpu' >cgroup.subtree_control && mkdir agent
perl -e 'my @texts = qw(agent trusted.delegate 1); syscall(188, @texts, 1, 0) == 0 or die $!'
/busybox mkswap /dev/vda && cd /src
sh -c "echo 0 >/sys/fs/cgroup/agent/cgroup.procs && exec node --no-warnings tests/support/memory-guest-process.ts"
`;

export interface Allocation {
  /** The time of the user's program, and whether it survived. */
  readonly seconds: number;
  readonly survived: boolean;
  /** `continued` after the user has left, with its memory intact; or `released` by the agent or the kernel. */
  readonly job?: string;
  readonly swappedBytes?: number;
}

/** On Debian's kernel, a user allocates 80 % of the memory: alone, and beside a suspended job that holds half of it. */
export async function allocateBesideJob(
  packages: string,
  folder: string,
): Promise<Record<'alone' | 'noSwap' | 'swap' | 'whilePaging' | 'secrets', Allocation>> {
  const text = await runInGuest(packages, folder, SCRIPT);
  const [, json] = /^@found (.*)$/m.exec(text) ?? [];
  if (json === undefined) throw new Error(`the guest reported nothing:\n${text}`);
  return JSON.parse(json);
}
