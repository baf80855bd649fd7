// Decodes text files. The encoding is never guessed: it is that of the byte order mark, UTF-8, or the user's choice.

/** @type {[encoding: string, label: string][]} */
export const ENCODINGS = [
  ["UTF-8", "Unicode (UTF-8)"],
  ["UTF-16LE", "Unicode (UTF-16LE)"],
  ["UTF-16BE", "Unicode (UTF-16BE)"],
  ["Windows-1252", "Western (Windows-1252)"],
  ["Windows-1250", "Central European (Windows-1250)"],
  ["Windows-1251", "Cyrillic (Windows-1251)"],
  ["GB18030", "Simplified Chinese (GB18030)"],
  ["Big5", "Traditional Chinese (Big5)"],
  ["Shift_JIS", "Japanese (Shift_JIS)"],
  ["EUC-KR", "Korean (EUC-KR)"],
];

/** @param {Uint8Array} bytes */
export function defaultEncoding(bytes) {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "UTF-16LE";
  return bytes[0] === 0xfe && bytes[1] === 0xff ? "UTF-16BE" : "UTF-8";
}

/**
 * Returns undefined unless the bytes are valid in the encoding, and have no NUL character.
 * @param {Uint8Array} bytes @param {string} encoding
 * @param {boolean} isCut Whether the file continues, possibly within a character.
 */
export function decodeText(bytes, encoding, isCut) {
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream: isCut });
    return text.includes("\0") ? undefined : text;
  } catch {
    return undefined;
  }
}
