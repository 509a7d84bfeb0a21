import { MAX_MODULE_BYTES, validateModule } from '../wasm/wasm-module.ts';
import type { Limits } from './spec/limits.ts';
import { KernelLanguage, MAX_KERNEL_BYTES, readSources } from './kernels/kernel-sources.ts';
import { MAX_PROGRAM_BYTES, PROGRAM_HEAD_BYTES, type ProgramArch, readProgram } from './native-program.ts';
import type { RunnableKind } from './requirements.ts';

/** The requirements on the module file of one job kind. */
interface ModuleRule {
  /** Larger files are refused without being read. */
  readonly maxBytes: number;
  /** How many leading bytes `judge` needs. */
  readonly enoughBytes: number;
  readonly judge: (
    bytes: Uint8Array,
    limits: Limits,
    languages?: readonly KernelLanguage[],
  ) => { readonly ok: true; readonly arch?: ProgramArch | null } | { readonly ok: false; readonly reason: string; readonly fix?: string };
  /** The fix to suggest for an invalid file, unless the verdict has its own. */
  readonly fix: string;
}

/** Checked by the CLI before the upload and by the coordinator at submission, so that not every agent downloads and refuses the file. */
export const MODULE_RULES: Readonly<Record<RunnableKind, ModuleRule>> = {
  wasm: {
    maxBytes: MAX_MODULE_BYTES,
    enoughBytes: Number.POSITIVE_INFINITY,
    judge(bytes, limits) {
      const verdict = validateModule(bytes, limits);
      return verdict.ok ? verdict : (otherKind(bytes) ?? verdict);
    },
    fix: 'build it for WASI preview 1 without threads; examples/ shows how',
  },
  process: {
    maxBytes: MAX_PROGRAM_BYTES,
    enoughBytes: PROGRAM_HEAD_BYTES,
    judge: readProgram,
    fix: 'docs/reference/job-spec.md lists the requirements for a program',
  },
  kernel: {
    maxBytes: MAX_KERNEL_BYTES,
    enoughBytes: Number.POSITIVE_INFINITY,
    judge: (bytes, _limits, languages) => readSources(bytes, languages),
    fix: 'docs/reference/job-spec.md lists the requirements for a kernel',
  },
};

/** Detects a file of another kind, a likely mistake because `wasm` is the default. */
function otherKind(bytes: Uint8Array): { readonly ok: false; readonly reason: string; readonly fix: string } | null {
  if (readProgram(bytes).ok) return { ok: false, reason: 'this is a native program, not a WebAssembly module', fix: 'say `kind: process`' };
  if (bytes.length <= MAX_KERNEL_BYTES && KernelLanguage.options.some((language) => readSources(bytes, [language]).ok)) {
    return { ok: false, reason: 'this is the source of a GPU kernel, not a WebAssembly module', fix: 'say `kind: kernel`' };
  }
  return null;
}
