import { readFileSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

/** The start of a file's version resource, VS_FIXEDFILEINFO, with the version of that structure. The file's minor version follows. */
const VERSION_RESOURCE = Buffer.from('bd04effe00000100', 'hex');
/** Programs from newer compilers crash in the `std::mutex` of an older runtime. */
const MIN_MINOR_VERSION = 40;

/** The engines and the embedded PostgreSQL import Microsoft's Visual C++ runtime, which a new Windows lacks. */
export function visualCppProblem(
  systemRoot = process.env['SystemRoot'] ?? 'C:\\Windows',
): { readonly reason: string; readonly fix: string } | undefined {
  const fix = `run \`winget install Microsoft.VCRedist.2015+.${process.arch}\``;
  const library = ifPossible(() => readFileSync(path.join(systemRoot, 'System32', 'msvcp140.dll')));
  if (!library) return { reason: 'Microsoft’s Visual C++ runtime is not installed', fix };
  const at = library.lastIndexOf(VERSION_RESOURCE);
  const minor = at < 0 ? Infinity : library.readUInt16LE(at + VERSION_RESOURCE.length);
  if (minor >= MIN_MINOR_VERSION) return undefined;
  return { reason: `Microsoft’s Visual C++ runtime 14.${minor} is older than 14.${MIN_MINOR_VERSION}`, fix };
}
