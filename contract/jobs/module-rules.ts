import { MAX_MODULE_BYTES, validateModule } from '../wasm/wasm-module.ts';
import { MAX_KERNEL_BYTES, readKernel } from './gpu-kernel.ts';
import type { Limits } from './job-spec.ts';
import { MAX_PROGRAM_BYTES, PROGRAM_HEAD_BYTES, type ProgramArch, readProgram } from './native-program.ts';
import type { RunnableKind } from './requirements.ts';

/** What the file that shards run has to be. */
interface ModuleRule {
  /** Larger ones are refused unread. */
  readonly mostBytes: number;
  /** So much of its beginning is enough to judge. */
  readonly enoughBytes: number;
  readonly judge: (
    bytes: Uint8Array,
    limits: Limits,
  ) => { readonly ok: true; readonly arch?: ProgramArch | null } | { readonly ok: false; readonly reason: string; readonly fix?: string };
  /** For whoever has another one, unless the verdict knows better. */
  readonly fix: string;
}

/** The command line asks before it uploads the file, the coordinator when the job is submitted: agents would refuse it too, each of them, after fetching it. */
export const MODULE_RULES: Readonly<Record<RunnableKind, ModuleRule>> = {
  wasm: {
    mostBytes: MAX_MODULE_BYTES,
    enoughBytes: Number.POSITIVE_INFINITY,
    judge(bytes, limits) {
      const verdict = validateModule(bytes, limits);
      return verdict.ok ? verdict : (otherKind(bytes) ?? verdict);
    },
    fix: 'build it for WASI preview 1 without threads; examples/ shows how',
  },
  process: {
    mostBytes: MAX_PROGRAM_BYTES,
    enoughBytes: PROGRAM_HEAD_BYTES,
    judge: readProgram,
    fix: 'docs/job-spec.md lists the requirements for a program',
  },
  kernel: {
    mostBytes: MAX_KERNEL_BYTES,
    enoughBytes: Number.POSITIVE_INFINITY,
    judge: readKernel,
    fix: 'docs/job-spec.md lists the requirements for a kernel',
  },
};

/** `wasm` is what a job is that names no kind. */
function otherKind(bytes: Uint8Array): { readonly ok: false; readonly reason: string; readonly fix: string } | null {
  if (readProgram(bytes).ok) return { ok: false, reason: 'this is a native program, not a WebAssembly module', fix: 'say `kind: process`' };
  if (readKernel(bytes).ok) return { ok: false, reason: 'this is a compute shader, not a WebAssembly module', fix: 'say `kind: kernel`' };
  return null;
}
