/** Detects truncated ("cut") WAV and Ogg files, which ffmpeg does not report, while the file is uploaded. */

/** A recorder that cannot seek back writes at least this as the size of a WAV file. */
const UNKNOWN_WAV_BYTES = 0x7fff_0000;
const MAX_WAV_CHUNKS = 100;
const MAX_OGG_PAGE_BYTES = 65_307;

export interface CutCheck {
  /** The first four bytes of its format. */
  readonly magic: string;
  /** Takes the next bytes, which begin at `offset` of the file. */
  add(bytes: Uint8Array, offset: number): void;
  isCut(size: number): boolean;
}

/** The checks for one file. */
export function cutChecks(): CutCheck[] {
  return [wavCheck(), oggCheck()];
}

/** The chunk `data` must be as long as it says. A chunk has four bytes of name, four of length, and its content padded to an even length. */
function wavCheck(): CutCheck {
  let at = 12;
  let chunks = 0;
  let header = Buffer.alloc(0);
  let dataEnd: number | undefined;
  return {
    magic: 'RIFF',
    add(bytes, offset) {
      while (dataEnd === undefined && chunks < MAX_WAV_CHUNKS) {
        header = Buffer.concat([header, bytes.subarray(at + header.length - offset, at + 8 - offset)]);
        if (header.length < 8) return;
        const length = header.readUInt32LE(4);
        if (header.toString('latin1', 0, 4) === 'data') dataEnd = length < UNKNOWN_WAV_BYTES ? at + 8 + length : 0;
        at = at + 8 + length + (length % 2);
        chunks = chunks + 1;
        header = Buffer.alloc(0);
      }
    },
    isCut: (size) => dataEnd !== undefined && dataEnd > size + 1,
  };
}

/** The last page must be complete. A page has 27 bytes, a table with the sizes of its segments, and the segments. */
function oggCheck(): CutCheck {
  const window = Buffer.alloc(2 * MAX_OGG_PAGE_BYTES);
  let filled = 0;
  return {
    magic: 'OggS',
    add(bytes) {
      const last = bytes.subarray(-MAX_OGG_PAGE_BYTES);
      if (filled + last.length > window.length) filled = window.copy(window, 0, filled - MAX_OGG_PAGE_BYTES, filled);
      window.set(last, filled);
      filled += last.length;
    },
    isCut() {
      const tail = window.subarray(0, filled).subarray(-MAX_OGG_PAGE_BYTES);
      const at = tail.lastIndexOf('OggS\0', 'latin1');
      const count = tail[at + 26];
      if (at < 0 || count === undefined) return true;
      return tail.subarray(at + 27, at + 27 + count).reduce((sum, length) => sum + length, at + 27 + count) > tail.length;
    },
  };
}
