import type { Ended } from './run-corpgrid.ts';

/** Counts what a process of the CLI loads, starts and requests. */

export interface Start {
  /** The modules that Node has loaded from files. */
  readonly files: string[];
  readonly builtins: string[];
  /** The size of the bundle's chunks that were evaluated. */
  readonly bundledBytes: number;
  readonly usedCache: boolean;
  readonly processes: number;
  readonly requests: string[];
}

const PROBE = `
const [nodeModule, vm, children, channels] = ['module', 'vm', 'child_process', 'diagnostics_channel'].map((name) => process.getBuiltinModule(name));
const start = { files: [], bundledBytes: 0, usedCache: false, processes: 0, requests: [] };
nodeModule.registerHooks({
  load(url, context, next) {
    if (url.startsWith('file:')) start.files.push(url.split('/').at(-1));
    return next(url, context);
  },
});
vm.Script = class extends vm.Script {
  runInThisContext() {
    start.usedCache = this.cachedDataRejected === false;
    return new Proxy(super.runInThisContext(), { get: (chunks, name) => ((start.bundledBytes += String(chunks[name]).length), chunks[name]) });
  }
};
for (const [name, original] of [['spawn', children.spawn], ['spawnSync', children.spawnSync]])
  children[name] = (...args) => (start.processes++, original(...args));
channels.subscribe('http.client.request.start', ({ request }) => start.requests.push(request.method + ' ' + request.path));
process.on('exit', () => {
  const builtins = process.moduleLoadList.map((name) => name.split(' ').at(-1));
  process.stderr.write('\\n' + JSON.stringify({ ...start, builtins }));
});`;

export const START_PROBE = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(PROBE)}` };

/** Of the process that ended last. */
export function startOf({ stderr }: Ended): Start {
  return JSON.parse(stderr.slice(stderr.lastIndexOf('\n'))) as Start;
}
