/** The formats that a browser displays. Other extensions of results, such as .ts and .vcf, have several meanings. */
// prettier-ignore
const TYPES = new Map(Object.entries({
  html: 'text/html', htm: 'text/html', css: 'text/css', js: 'text/javascript', mjs: 'text/javascript', txt: 'text/plain', log: 'text/plain',
  md: 'text/markdown', csv: 'text/csv', tsv: 'text/tab-separated-values', vtt: 'text/vtt', json: 'application/json', xml: 'application/xml',
  pdf: 'application/pdf', wasm: 'application/wasm', svg: 'image/svg+xml', png: 'image/png', jpg: 'image/jpeg', jpeg: 'image/jpeg',
  gif: 'image/gif', webp: 'image/webp', avif: 'image/avif', mp4: 'video/mp4', webm: 'video/webm', mp3: 'audio/mpeg', wav: 'audio/wav',
}));

export function contentTypeOf(key: string): string {
  return TYPES.get(/\.(\w+)$/.exec(key.toLowerCase())?.[1] ?? '') ?? 'application/octet-stream';
}
