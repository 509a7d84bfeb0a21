import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { hostEnvironment } from '#agent/inference/host-environment.ts';
import { LIMITS } from '#agent/inference/host-options.ts';
import { tryOwnEngine } from '#agent/inference/llama-cpp/engine-trial.ts';
import { forkHost } from '#agent/inference/llama-cpp/forked-host.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const VULKAN = process.env['CORPGRID_VULKAN'] ?? '';
const SOFTWARE = { VK_DRIVER_FILES: VULKAN, GGML_VK_VISIBLE_DEVICES: '0' };

describe.skipIf(VULKAN === '')('the trial of an engine', () => {
  it('computes on a working GPU', async () => {
    expect(await tryOwnEngine('vulkan', SOFTWARE)).toMatchObject({ names: [expect.any(String)], failure: undefined });
  });

  it('does not report a time-out as a failure', async () => {
    expect(await tryOwnEngine('vulkan', SOFTWARE, { timeout: 1 })).toMatchObject({ timedOut: true });
  });

  it('does not pass if the GPU is listed and the first kernel aborts', async () => {
    const library = path.join(await temporaryFolder('gpu-trial'), 'broken.so');
    const input = 'void ggml_backend_graph_compute_async() { fputs("CUDA error: unsupported PTX\\n", stderr); abort(); }';
    execFileSync('gcc', ['-shared', '-fPIC', '-include', 'stdio.h', '-include', 'stdlib.h', '-o', library, '-xc', '-'], { input });
    expect(await tryOwnEngine('vulkan', { ...SOFTWARE, LD_PRELOAD: library })).toMatchObject({ failure: 'unsupported PTX' });
  });
});

/** Fails as ggml's CUDA back end does, through the real logger and the real abort of the library that calls it. */
const OUT_OF_MEMORY = String.raw`#define _GNU_SOURCE
#include <dlfcn.h>
void ggml_backend_buft_alloc_buffer() {
  Dl_info caller;
  dladdr(__builtin_return_address(0), &caller);
  void *ggml = dlopen(caller.dli_fname, RTLD_LAZY);
  void (*log)(int, const char *, ...) = dlsym(ggml, "ggml_log_internal");
  void (*end)(const char *, int, const char *, ...) = dlsym(ggml, "ggml_abort");
  log(4, "CUDA error: out of memory\n");
  log(4, "  current device: 0\n");
  end("ggml-cuda.cu", 1, "CUDA error");
}`;

it.skipIf(VULKAN === '')('a host that aborts at a GPU’s error reports that error, and no backtrace', async () => {
  const folder = await temporaryFolder('gpu-crash');
  const library = path.join(folder, 'broken.so');
  const modelPath = path.join(folder, 'tiny.gguf');
  execFileSync('gcc', ['-shared', '-fPIC', '-o', library, '-xc', '-'], { input: OUT_OF_MEMORY });
  writeTinyLlama(modelPath);
  const { promise, resolve } = Promise.withResolvers<unknown>();
  const lines: string[] = [];
  const host = forkHost(hostEnvironment(process.env, { ...SOFTWARE, LD_PRELOAD: library }), {
    onMessage: (message) => ['loaded', 'loadFailed'].includes(message.type) && resolve(message),
    onLine: (line) => void lines.push(line),
    onFault: resolve,
    onExit: resolve,
  });
  onTestFinished(() => host.kill());
  const { overheadBytes } = LIMITS;
  host.send({ type: 'load', options: { modelPath, contextSize: 256, sequences: 1, threads: 1, gpu: 'vulkan', overheadBytes } });
  expect(await promise).toBe('the inference host ended by SIGABRT; it last wrote: CUDA error: out of memory');
  expect(lines.at(-1)).toBe('ggml-cuda.cu:1: CUDA error');
});
