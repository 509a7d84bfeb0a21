import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';

import { GROUP_KILL } from '#agent/telemetry/group-kill.ts';

import { always, assemble, type FilteredArch, NOTIFY, numbered } from './filter-program.ts';

const SHARED = [
  'bubblewrap/supervisor-base.pl',
  'calls/listener.pl',
  'calls/record.pl',
  'calls/limited-calls.pl',
  'calls/delay-signals.pl',
];

/** A Perl program that consists of the supervisors' shared parts and these files of agent/sandbox. */
export function supervisorText(...files: readonly string[]): string {
  const parts = [...SHARED, ...files].map((file) => readFileSync(new URL(`../${file}`, import.meta.url), 'utf8'));
  return `my $HAS_GROUP_KILL = ${Number(GROUP_KILL !== null)};\n${parts.join('')}`;
}

const PROBE = supervisorText('calls/probe.pl');
const PROBED = { chdir: [80, 49] } as const;
const probes = new Map<string, Promise<boolean>>();

/**
 * Whether a supervisor, the Perl parent of a sandboxed command, can get seccomp notifications here. An old kernel prevents that, as do a
 * policy against ptrace and a container that has a listener of its own.
 */
export function canListen([perl = '', ...args]: readonly string[], arch: FilteredArch): Promise<boolean> {
  async function probe(): Promise<boolean> {
    const filter = assemble(arch, [always(NOTIFY, PROBED)]).toString('hex');
    const number = String(numbered(arch, PROBED)[0]?.number);
    try {
      await promisify(execFile)(perl, [...args, '-e', PROBE, arch, filter, number], { env: {}, timeout: 60_000 });
      return true;
    } catch (error) {
      // A probe that could not start or finish says nothing about the machine.
      const { syscall, killed } = error as { syscall?: string; killed?: boolean };
      if (syscall !== undefined || killed === true) probes.delete(perl);
      return false;
    }
  }
  const result = probes.get(perl) ?? probe();
  probes.set(perl, result);
  return result;
}
