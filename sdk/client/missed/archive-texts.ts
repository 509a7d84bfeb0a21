import { buffer } from 'node:stream/consumers';

import yauzl from 'yauzl';

import { MIB } from '#contract/primitives.ts';

/** Code and settings. An archive in an archive is a dependency. */
const SEARCHED = /\.(class|py|[cm]?js|rb|sh|R|clj|groovy|properties|ya?ml|toml|ini|conf|xml)$|(^|\/)[^/]*(config|settings)[^/]*\.json$/;
const MAX_MEMBER_BYTES = 8 * MIB;

/** The name and the text of each member of a zip file that may name a variable. @throws if it is no zip file */
export async function* archiveTexts(file: string): AsyncGenerator<[name: string, text: string]> {
  const zip = await yauzl.openPromise(file);
  for await (const entry of zip.eachEntry())
    if (SEARCHED.test(entry.fileName) && entry.uncompressedSize <= MAX_MEMBER_BYTES)
      yield [entry.fileName, (await buffer(await zip.openReadStreamPromise(entry))).toString('latin1')];
}
