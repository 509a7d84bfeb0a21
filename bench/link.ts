import { fork } from 'node:child_process';

import { nodeFlags } from '#bin/launcher/node-flags.js';

import type { Benchmark, Findings } from './benchmark.ts';

/** The two ends, `link-client.ts` and `link-peer.ts`, run in separate processes with the flags of an agent and a coordinator. */
export const link: Benchmark = {
  about: 'messages per second and core over a WebSocket, latency behind large bodies, and memory with a slow consumer',

  run: ({ quick }) =>
    new Promise((resolve, reject) => {
      const client = fork(new URL('link/link-client.ts', import.meta.url), [quick ? 'quick' : 'whole'], { execArgv: nodeFlags(['agent']) });
      client.once('message', (findings) => resolve(findings as Findings));
      client.once('close', (code, signal) => reject(new Error(`the client's process ended with ${code ?? signal} and reported no result`)));
    }),
};
