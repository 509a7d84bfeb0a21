import path from 'node:path';

import { getLlama, type Llama, type LlamaOptions, NoBinaryFoundError } from 'node-llama-cpp';

import { explainLoaderError } from '#agent/engines/system-needs.ts';
import { messageOf } from '#runtime/errors.ts';

import { libraryFolder } from '../stages/stage-program.ts';

/** Loads node-llama-cpp's prebuilt binary, and never compiles or downloads one. @throws Error with the message of the system's loader */
export async function openLlama(options: LlamaOptions): Promise<Llama> {
  try {
    return await getLlama({ ...options, build: 'never', skipDownload: true, progressLogs: false });
  } catch (error) {
    if (error instanceof NoBinaryFoundError) throwLoaderError();
    throw error;
  }
}

/** node-llama-cpp does not say why a binary has not loaded. */
function throwLoaderError(): void {
  const folder = libraryFolder();
  try {
    process.dlopen({ exports: {} }, path.join(folder, 'llama-addon.node'));
  } catch (cause) {
    throw new Error(explainLoaderError(messageOf(cause).replaceAll(folder + path.sep, '')), { cause });
  }
}
