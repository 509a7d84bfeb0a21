/** A stand-in for an agent. It starts a llama-server, prints its process id, and runs until it is killed. Arguments: PROGRAM MODEL. */
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import { realHost } from '#runtime/host.ts';

const [program = '', modelPath = ''] = process.argv.slice(2);
const start = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath) });
const engine = start({ onMessage() {}, onFault() {}, onLine() {}, onExit() {} });
engine.send({ type: 'load', options: { modelPath, contextSize: 64, sequences: 1, threads: 1, gpu: false, overheadBytes: 2 ** 30 } });
const look = setInterval(() => {
  if (engine.pid === undefined) return;
  clearInterval(look);
  process.stdout.write(`${engine.pid}\n`);
}, 5);
