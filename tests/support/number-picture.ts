import sharp, { type Sharp } from 'sharp';

/** The number 472 on a transparent background. The digits are strokes, so that no font is needed. */
export function numberPicture(colour = 'black'): Sharp {
  const digits = 'M160 112V16L108 84H178 M216 18H282L238 112 M326 42C330 6 388 8 388 44C388 68 340 84 326 108H394';
  const path = `<path d="${digits}" fill="none" stroke="${colour}" stroke-width="13" stroke-linejoin="round"/>`;
  return sharp(Buffer.from(`<svg xmlns="http://www.w3.org/2000/svg" width="256" height="224" viewBox="0 -160 512 448">${path}</svg>`));
}

/** As a camera stores it: the pixels are turned, and the EXIF orientation says how to turn them back. */
export function rotatedJpeg(orientation: 3 | 6): Promise<Buffer> {
  const angle = { 3: 180, 6: 270 }[orientation];
  return numberPicture().flatten({ background: 'white' }).rotate(angle).withMetadata({ orientation }).jpeg().toBuffer();
}
