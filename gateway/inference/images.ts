import { imageDimensionsFromData } from 'image-dimensions';

import { sizeText } from '#contract/data/size-text.ts';
import { type ChatImage, ImageType, MAX_IMAGE_BYTES, MAX_IMAGE_PIXELS, MAX_IMAGES } from '#contract/inference/chat-image.ts';
import type { ChatMessage } from '#contract/inference/generation.ts';
import { GridError } from '#runtime/errors.ts';

/** Reads the images of a completion request, for every dialect. The grid never downloads an image. */

/** A checked image that has no position in a message yet. */
export type Image = Omit<ChatImage, 'at'>;

/** An image is invalid, or exceeds a limit. `path` names the field, and the message includes the fix. */
export class BadImage extends GridError {
  constructor(path: string, why: string) {
    super('BAD_REQUEST', `Invalid image at '${path}': ${why}.`, { path });
  }
}

const DATA_URL = /^data:[^,]{0,200};base64,/i;
const SEND_INLINE = 'send the file itself in base64, as in data:image/png;base64,…';

/** One reader per request: it enforces the limits over all images that it has accepted. Every method throws `BadImage`. */
export class ImageReader {
  #count = 0;
  #bytes = 0;
  #pixels = 0;

  /** Reads a data URL. Its declared media type is ignored, because clients often declare the wrong one. */
  fromUrl(url: string, path: string): Image {
    const prefix = DATA_URL.exec(url)?.[0];
    if (prefix !== undefined) return this.fromBase64(url.slice(prefix.length), path);
    const why = /^https?:/i.test(url) ? 'the grid does not download images' : 'it is not a base64 data URL';
    throw new BadImage(path, `${why}; ${SEND_INLINE}`);
  }

  /** Reads base64, with or without padding and line breaks. */
  fromBase64(text: string, path: string): Image {
    if (this.#count >= MAX_IMAGES) throw new BadImage(path, `a request may have ${MAX_IMAGES} images; remove earlier ones`);
    // Node's decoder skips invalid characters.
    if (/[^\w+/=\s-]/.test(text)) throw new BadImage(path, 'its data is not base64');
    const bytes = Buffer.from(text, 'base64');
    if (this.#bytes + bytes.length > MAX_IMAGE_BYTES)
      throw new BadImage(path, `the images of a request may have ${sizeText(MAX_IMAGE_BYTES)} in total; scale them down or use JPEG`);
    const { type = 'unknown', width = 0, height = 0 } = imageDimensionsFromData(bytes) ?? {};
    const mediaType = ImageType.safeParse(`image/${type}`).data;
    if (mediaType === undefined || width * height <= 0) throw new BadImage(path, 'it is not a PNG, JPEG, GIF or WebP file');
    if (this.#pixels + width * height > MAX_IMAGE_PIXELS) {
      const limit = `the images of a request may have ${MAX_IMAGE_PIXELS / 1e6} megapixels in total`;
      throw new BadImage(path, `${limit}, and this one has ${width} × ${height} pixels; scale them down`);
    }
    this.#count += 1;
    this.#bytes += bytes.length;
    this.#pixels += width * height;
    return { mediaType, data: bytes.toString('base64') };
  }
}

/** Joins the parts of a user or tool message. Adjacent texts are separated by a line break; an image keeps its position. */
export function joinParts(parts: readonly (string | Image)[]): Pick<ChatMessage, 'content' | 'images'> {
  let content = '';
  const images: ChatImage[] = [];
  for (const [index, part] of parts.entries()) {
    if (typeof part !== 'string') images.push({ ...part, at: content.length });
    else content += typeof parts[index - 1] === 'string' ? `\n${part}` : part;
  }
  return images.length === 0 ? { content } : { content, images };
}
