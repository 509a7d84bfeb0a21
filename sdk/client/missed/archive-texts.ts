import { buffer } from 'node:stream/consumers';

import yauzl from 'yauzl';

import { MIB } from '#contract/primitives.ts';

/** An archive in an archive is a dependency. */
const SCRIPT = /\.(py|[cm]?js|rb|sh|R|clj|groovy)$/;
const SETTINGS = /\.(properties|ya?ml|toml|ini|conf|xml)$|(^|\/)[^/]*(config|settings)[^/]*\.json$/;
/** A larger member of that name is data. */
const MAX_BYTES = { settings: 16 * MIB, code: 256 * MIB };

type Members = AsyncGenerator<[name: string, text: string]>;

async function* membersOf(file: string, isWanted: (name: string, size: number) => boolean): Members {
  const zip = await yauzl.openPromise(file);
  for await (const entry of zip.eachEntry())
    if (isWanted(entry.fileName, entry.uncompressedSize))
      yield [entry.fileName, (await buffer(await zip.openReadStreamPromise(entry))).toString('latin1')];
}

/** The folder of a jar's main class, with its slash. It is empty for the unnamed package, and without a main class. */
async function mainFolderOf(file: string): Promise<string> {
  for await (const [, manifest] of membersOf(file, (name) => name === 'META-INF/MANIFEST.MF'))
    return /^Main-Class: *(\S+\.)/im.exec(manifest.replaceAll(/\r?\n /g, ''))?.[1]?.replaceAll('.', '/') ?? '';
  return '';
}

/** The name and the text of each member of a zip file that may name a variable. @throws if it is no zip file */
export async function* archiveTexts(file: string): Members {
  const main = await mainFolderOf(file);
  // A jar may have the code of all its dependencies, which name variables that the program does not need.
  const isOwn = (name: string): boolean => /^(BOOT|WEB)-INF\/classes\//.test(name) || (main ? name.startsWith(main) : !name.includes('/'));
  const isCode = (name: string): boolean => (name.endsWith('.class') ? isOwn(name) : SCRIPT.test(name) && (main === '' || isOwn(name)));
  yield* membersOf(file, (name, size) => (SETTINGS.test(name) && size <= MAX_BYTES.settings) || (isCode(name) && size <= MAX_BYTES.code));
}
