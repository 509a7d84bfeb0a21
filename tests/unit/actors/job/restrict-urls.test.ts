import { expect, it } from 'vitest';

import { restrictUrls } from '#actors/job/attempts/restrict-urls.ts';
import { readerOf } from '#actors/services/ownership/reader.ts';
import { parseReader } from '#actors/services/ownership/reader.ts';
import { createUrlSigner } from '#runtime/objects/signed-url.ts';

it('restricts every download of a command to its device and job, and changes no shared part', () => {
  const signer = createUrlSigner({ secret: new Uint8Array(32), baseUrl: () => '', clock: { now: () => 0, wall: () => 0 } });
  const ref = { sha256: 'a'.repeat(64), size: 1 };
  const body = { ...ref, get: signer.sign('GET', ref, 60) };
  const command = { job: 'job', module: body, input: [body], checkpoint: { from: body }, process: { bundles: [{ object: body }] } };
  for (const device of ['one', 'two']) {
    const urls = Array.from(
      JSON.stringify(restrictUrls(command, readerOf(device, command.job))).matchAll(/"url":"([^"]*)"/g),
      ([, url = '']) => url,
    );
    expect(urls.map((url) => parseReader(signer.check('GET', url).reader ?? ''))).toEqual(
      Array.from({ length: 4 }, () => ({ device, job: 'job' })),
    );
  }
  expect(body.get.url).not.toContain('for=');
});
