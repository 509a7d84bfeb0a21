import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';

import { GROUP_KILL } from '#agent/telemetry/group-kill.ts';

import { always, assemble, type FilteredArch, NOTIFY, numbered } from './filter-program.ts';

const SHARED = [
  'bubblewrap/supervisor-base.pl',
  'calls/standard-input.pl',
  'calls/listener.pl',
  'calls/terminal.pl',
  'calls/record.pl',
  'calls/limited-calls.pl',
  'calls/delay-signals.pl',
  'calls/capture.pl',
  'calls/connections.pl',
  'calls/checks.pl',
];

/** A Perl program that consists of the supervisors' shared parts and these files of agent/sandbox. */
export function supervisorText(...files: readonly string[]): string {
  const parts = [...SHARED, ...files].map((file) => `#line 1 "${file}"\n${readFileSync(new URL(`../${file}`, import.meta.url), 'utf8')}`);
  return `my $HAS_GROUP_KILL = ${Number(GROUP_KILL !== null)};\n${parts.join('')}`;
}

const PROBE = supervisorText('calls/probe.pl');
const PROBED = { chdir: [80, 49] } as const;

export interface ListenerProblem {
  readonly reason: string;
  readonly fix: string;
}

const LISTENER_TAKEN: ListenerProblem = {
  reason: 'a parent of the agent holds the only seccomp listener that Linux allows (EBUSY)',
  fix: 'in WSL, remove networkingMode=mirrored from .wslconfig; in a container, turn off its interception of system calls',
};
const NO_LISTENER: ListenerProblem = {
  reason: 'the trial of seccomp notifications and ptrace failed',
  fix: 'use Linux 5.8 or later, and let the agent use ptrace on its children',
};
const probes = new Map<string, Promise<ListenerProblem | undefined>>();

/** Why a supervisor, the Perl parent of a sandboxed command, cannot get seccomp notifications here; undefined if it can. */
export function listenerProblem([perl = '', ...args]: readonly string[], arch: FilteredArch): Promise<ListenerProblem | undefined> {
  async function probe(): Promise<ListenerProblem | undefined> {
    const filter = assemble(arch, [always(NOTIFY, PROBED)]).toString('hex');
    const number = String(numbered(arch, PROBED)[0]?.number);
    try {
      await promisify(execFile)(perl, [...args, '-e', PROBE, arch, filter, number], { env: {}, timeout: 60_000 });
      return undefined;
    } catch (error) {
      // A probe that could not start or finish says nothing about the machine.
      const { syscall, killed, stderr = '' } = error as { syscall?: string; killed?: boolean; stderr?: string };
      if (syscall !== undefined || killed === true) probes.delete(perl);
      return /^seccomp: .*busy/m.test(stderr) ? LISTENER_TAKEN : NO_LISTENER;
    }
  }
  const result = probes.get(perl) ?? probe();
  probes.set(perl, result);
  return result;
}
