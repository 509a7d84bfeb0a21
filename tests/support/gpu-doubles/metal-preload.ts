import { loadKoffi } from '#runtime/os/koffi.ts';

/** Makes a process load the double that METAL_DOUBLE names in place of the libraries of macOS. It is passed to Node's `--import`. */

const koffi = loadKoffi();
const load = koffi.load.bind(koffi);
Object.assign(koffi, { load: () => load(process.env['METAL_DOUBLE'] ?? '') });
