import { createRequire } from 'node:module';

import { engineFiles } from '#agent/engines/engines.ts';
import { visualCppProblem } from '#runtime/os/windows/visual-cpp.ts';

/** The packages of the engine `onnx`, as far as they are used. They are installed on demand, so their own types are not available. */

/** A process needs this before it loads ONNX Runtime, which otherwise reports its use to Microsoft. A worker thread cannot set it. */
export const NO_TELEMETRY = { ORT_DISABLE_TELEMETRY: '1' } as const;

export interface Session {
  readonly outputNames: readonly string[];
  /** Blocks the thread while it computes. */
  run(inputs: Record<string, unknown>, outputs: string[]): Promise<Record<string, { readonly data: unknown; readonly dims: number[] }>>;
  release(): Promise<void>;
}

export interface Tokenizer {
  encode(
    text: string,
    second: string | null,
    options: { addSpecialTokens: boolean },
  ): Promise<Record<'getIds' | 'getTypeIds' | 'getSpecialTokensMask', () => number[]>>;
  decode(tokens: number[], skipSpecialTokens: boolean): Promise<string>;
  disablePadding(): void;
  disableTruncation(): void;
}

interface Packages {
  readonly tokenizers: { readonly Tokenizer: { fromString(json: string): Tokenizer } };
  readonly 'onnxruntime-node': {
    readonly InferenceSession: { create(graph: Uint8Array, options: object): Promise<Session> };
    readonly Tensor: new (type: 'int64', data: BigInt64Array, dimensions: number[]) => unknown;
  };
}

export function onnxPackage<Name extends keyof Packages>(name: Name): Packages[Name] {
  try {
    return createRequire(engineFiles('onnx'))(name) as Packages[Name];
  } catch (cause) {
    const lack = process.platform === 'win32' ? visualCppProblem() : undefined;
    throw lack === undefined ? cause : new Error(`${lack.reason}: ${lack.fix}`, { cause });
  }
}
