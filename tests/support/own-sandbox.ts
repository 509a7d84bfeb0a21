import { landlockAbi } from '#agent/sandbox/own/landlock.ts';
import { createOwnSandbox } from '#agent/sandbox/own/own-sandbox.ts';
import { bareProcess, type Sandbox } from '#agent/sandbox/sandbox.ts';

export const PERL = ['/usr/bin/perl'];
export const LANDLOCK_ABI = await landlockAbi(PERL);

/** The grade `own` on any Linux machine. With a lower `abi` it uses only what an older kernel has. */
export function ownSandbox(abi = LANDLOCK_ABI): Sandbox {
  return createOwnSandbox(bareProcess, { perl: PERL, arch: process.arch === 'arm64' ? 'arm64' : 'x64', abi });
}
