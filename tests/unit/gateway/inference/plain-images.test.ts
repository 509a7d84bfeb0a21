import { createHash } from 'node:crypto';

import sharp, { type Sharp } from 'sharp';
import { describe, expect, it } from 'vitest';

import { imagesOf, MAX_IMAGE_BYTES } from '#contract/inference/chat-image.ts';
import { imageDigestsOf } from '#contract/receipts/request-digest.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { withPlainImages } from '#gateway/inference/image-conversion/plain-images.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { numberPicture, rotatedJpeg } from '#tests/support/number-picture.ts';
import { dataUrl, png } from '#tests/support/png.ts';

async function convert(given: readonly Buffer[], ...later: object[]) {
  const content = given.map((file) => ({ type: 'image_url', image_url: { url: dataUrl(file) } }));
  const parsed = parseChatRequest({ model: 'm', temperature: 0, messages: [{ role: 'user', content }, ...later] }, () => 1);
  const ignored: string[] = [];
  const request = await withPlainImages(parsed.request, 'tenant', ignored);
  return { request, ignored, files: imagesOf(request).map(({ data }) => Buffer.from(data, 'base64')) };
}

/** The mean difference of the grey values, as an engine reads them: without alpha and orientation. */
async function distance(file: Buffer, expected: Sharp): Promise<number> {
  const [a, b] = await Promise.all([sharp(file).removeAlpha(), expected].map((image) => image.greyscale().raw().toBuffer()));
  return a.reduce((sum, value, at) => sum + Math.abs(value - b[at]), 0) / a.length;
}

describe('the images that an engine gets', () => {
  it('are upright, opaque PNG or JPEG files, and the receipt names the originals', async () => {
    const transparent = [
      numberPicture().png(),
      numberPicture().png({ palette: true }),
      numberPicture().toColourspace('rgb16').png(),
      numberPicture().toColourspace('b-w').png(),
      numberPicture().webp(),
      numberPicture().gif(),
      numberPicture('white').png(),
    ];
    const given = await Promise.all([rotatedJpeg(3), rotatedJpeg(6), ...transparent.map((image) => image.toBuffer())]);
    const { request, files } = await convert(given);
    expect(imagesOf(request).map(({ mediaType }) => mediaType)).toEqual(given.map((_, at) => (at < 2 ? 'image/jpeg' : 'image/png')));
    for (const [at, file] of files.entries()) {
      const [colour, background] = at === files.length - 1 ? ['white', 'black'] : ['black', 'white'];
      expect(await distance(file, numberPicture(colour).flatten({ background })), `image ${at}`).toBeLessThan(3);
    }
    expect(imageDigestsOf(request, sha256)).toEqual(given.map((file) => sha256Hex(file)));
  });

  it('stay as they are if they are plain, and within the size limit if they grow', async () => {
    const noise = createHash('shake256', { outputLength: 3 * 256 * 256 }).digest();
    const photo = await sharp(noise, { raw: { width: 256, height: 256, channels: 3 } })
      .webp()
      .toBuffer();
    const plain = [
      await sharp(png([1, 2, 3]))
        .ensureAlpha()
        .toBuffer(),
      Buffer.concat([png([1, 2, 3])], MAX_IMAGE_BYTES - 150_000),
    ];
    const { files } = await convert([photo, ...plain]);
    expect(Buffer.concat(files.slice(1)).equals(Buffer.concat(plain))).toBe(true);
    expect(await sharp(files[0]).metadata()).toMatchObject({ format: 'jpeg', width: 256 });
    expect(Buffer.concat(files).length).toBeLessThanOrEqual(MAX_IMAGE_BYTES);
  });

  it('include no damaged one: a new one is refused, and an earlier one becomes a note', async () => {
    const given = [(await numberPicture().webp().toBuffer()).subarray(0, 100), png([1, 2, 3])];
    await expect(convert(given)).rejects.toThrow('Invalid image 1 of a new message: it is damaged');
    const { request, ignored } = await convert(given, { role: 'assistant', content: 'Hm.' }, { role: 'user', content: 'Go on.' });
    const content = '[An image is left out here, because you cannot read it.]';
    expect([request.messages?.[0], ignored]).toMatchObject([{ content, images: [{ at: content.length }] }, ['images']]);
  });
});
