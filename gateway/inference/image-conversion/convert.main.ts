import { json } from 'node:stream/consumers';

import sharp, { type Sharp } from 'sharp';

import { MAX_IMAGE_PIXELS } from '#contract/inference/chat-image.ts';

import type { ImageOrder, ImageResult } from './converter-process.ts';

/** The process that converts the images of one request. It reads the orders from stdin, and writes the results to stdout. */

/** The size to which an image is reduced as a last resort. Vision models would scale a larger image down anyway. */
const REDUCED_SIDE_PIXELS = 2_048;
/** An image without a darker pixel than this, such as white text, would be unreadable on white. */
const LIGHT_GREY_LEVEL = 192;

sharp.cache(false);
sharp.block({ operation: ['VipsForeignLoad'] });
sharp.unblock({ operation: ['Jpeg', 'Png', 'Webp', 'Nsgif'].map((format) => `VipsForeignLoad${format}Buffer`) });

async function hasValueBelow(limit: number, channel: Sharp): Promise<boolean> {
  return (await channel.raw().toBuffer()).some((value) => value < limit);
}

async function convert({ data, maxLength }: ImageOrder): Promise<ImageResult> {
  const file = Buffer.from(data, 'base64');
  const open = (): Sharp => sharp(file, { failOn: 'error', limitInputPixels: MAX_IMAGE_PIXELS });
  const { format, hasAlpha, orientation = 1 } = await open().metadata();
  const isTransparent = hasAlpha && (await hasValueBelow(255, open().extractChannel('alpha')));
  if (!isTransparent && orientation === 1 && (format === 'png' || format === 'jpeg')) return 'unchanged';
  const isLight = isTransparent && !(await hasValueBelow(LIGHT_GREY_LEVEL, open().flatten({ background: 'white' }).greyscale()));
  const upright = (): Sharp =>
    open()
      .autoOrient()
      .flatten({ background: isLight ? 'black' : 'white' });
  const bestFirst = [
    ...(format === 'jpeg' ? [] : [upright().png()]),
    upright().jpeg({ quality: 92, chromaSubsampling: '4:4:4' }),
    upright().jpeg({ quality: 75 }),
    upright().resize(REDUCED_SIDE_PIXELS, REDUCED_SIDE_PIXELS, { fit: 'inside', withoutEnlargement: true }).jpeg({ quality: 75 }),
  ];
  for (const encoding of bestFirst) {
    const { data: bytes, info } = await encoding.toBuffer({ resolveWithObject: true });
    if (4 * Math.ceil(bytes.length / 3) > maxLength) continue;
    return { mediaType: info.format === 'png' ? 'image/png' : 'image/jpeg', data: bytes.toString('base64') };
  }
  return 'too large';
}

const results: ImageResult[] = [];
for (const order of (await json(process.stdin)) as ImageOrder[]) results.push(await convert(order).catch(() => 'damaged' as const));
process.stdout.write(JSON.stringify(results));
