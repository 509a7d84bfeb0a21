import type { DeviceSummary } from '#contract/api/live.ts';

import { DASH } from '../../parts/format.ts';

const SANDBOX_WORDS: Readonly<Record<NonNullable<DeviceSummary['sandbox']>, string>> = {
  weak: 'weak: only WebAssembly isolates jobs',
  limited: 'limited: the operating system sandboxes jobs',
  strong: 'strong',
};

const OS_WORDS: Readonly<Record<string, string>> = { linux: 'Linux', darwin: 'macOS', win32: 'Windows' };

/** `macOS arm64`; a dash for a machine that was never here. */
export function systemWords({ os, arch }: Pick<DeviceSummary, 'os' | 'arch'>): string {
  return os === null ? DASH : `${OS_WORDS[os] ?? os} ${arch ?? ''}`.trim();
}

const KIND_WORDS: Readonly<Record<NonNullable<DeviceSummary['kinds']>[number], string>> = {
  wasm: 'WebAssembly',
  process: 'native programs',
  kernel: 'GPU kernels',
  inference: 'models',
};

/** What the machine takes; a dash for one that was never here. */
export function kindWords({ kinds }: Pick<DeviceSummary, 'kinds'>): string {
  return kinds?.map((kind) => KIND_WORDS[kind]).join(', ') || DASH;
}

/** How well the machine shuts in what jobs run there; a dash for one that runs none. */
export function sandboxWords({ sandbox }: Pick<DeviceSummary, 'sandbox'>): string {
  return sandbox === undefined ? DASH : SANDBOX_WORDS[sandbox];
}
