export const MAX_IMAGE_BYTES = 32 * 1024 * 1024;

const IMAGE_TYPES: readonly (readonly [start: RegExp, type: string])[] = [
  [/^\x89PNG\r\n/, 'image/png'],
  [/^\xff\xd8\xff/, 'image/jpeg'],
  [/^GIF8[79]a/, 'image/gif'],
  [/^RIFF.{4}WEBP/s, 'image/webp'],
  [/^.{4}ftypavif/s, 'image/avif'],
];

/** The media type by the first bytes. A file's name is never trusted for this. */
export function imageTypeOf(head: Uint8Array): string | undefined {
  const start = String.fromCodePoint(...head.subarray(0, 12));
  return IMAGE_TYPES.find(([pattern]) => pattern.test(start))?.[1];
}
