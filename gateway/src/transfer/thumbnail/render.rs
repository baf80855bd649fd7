//! Decodes an image within a memory limit, and encodes its thumbnail.
//!
//! JPEG bypasses `image` for its underlying decoder, which can reduce a photo while it decodes. At its full size, a
//! photo of 50 megapixels would need 150 MB.

use std::io::Cursor;

use bytes::Bytes;
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::metadata::Orientation;
use image::{
    DynamicImage, ExtendedColorType, ImageBuffer, ImageDecoder, ImageEncoder, ImageFormat, ImageReader, Limits,
};
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;
use zune_jpeg::{JpegDecoder, JpegScale};

const SIDE_PIXELS_MAX: u32 = 320;
const PIXELS_MAX: u64 = 200_000_000;
/// The decoders' buffers for some rows, per pixel of the image's width.
const ROW_BYTES: u64 = 256;
/// The memory for the compressed metadata of a PNG.
const METADATA_BYTES_MAX: u64 = 8 << 20;
/// The memory for the Huffman tables that one byte of a lossless WebP can define, whatever the image's size.
const TABLE_BYTES: u64 = 512;
const JPEG_QUALITY: u8 = 82;

#[derive(Clone)]
pub(super) struct Thumbnail {
    pub(super) media_type: &'static str,
    pub(super) bytes: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    NotAnImage,
    TooLarge,
    /// The decoder needs this many bytes, which is more than it was given.
    NeedsMemory(u64),
}

impl From<image::ImageError> for Refusal {
    fn from(error: image::ImageError) -> Self {
        if matches!(error, image::ImageError::Limits(_)) { Self::TooLarge } else { Self::NotAnImage }
    }
}

/// An animation is represented by its first frame.
pub(super) fn render(file: &[u8], memory_bytes: u64) -> Result<Thumbnail, Refusal> {
    let (mut image, orientation) = match image::guess_format(file)? {
        ImageFormat::Jpeg => decode_jpeg(file, memory_bytes)?,
        format => decode(file, format, memory_bytes)?,
    };
    if image.width().max(image.height()) > SIDE_PIXELS_MAX {
        image = image.thumbnail(SIDE_PIXELS_MAX, SIDE_PIXELS_MAX);
    }
    image.apply_orientation(orientation);
    let (width, height, pixels, mut bytes) = (image.width(), image.height(), image.to_rgba8(), Vec::new());
    let media_type = if pixels.pixels().all(|pixel| pixel.0[3] == u8::MAX) {
        let encoder = JpegEncoder::new_with_quality(&mut bytes, JPEG_QUALITY);
        encoder.write_image(&image.to_rgb8(), width, height, ExtendedColorType::Rgb8)?;
        "image/jpeg"
    } else {
        PngEncoder::new(&mut bytes).write_image(&pixels, width, height, ExtendedColorType::Rgba8)?;
        "image/png"
    };
    Ok(Thumbnail { media_type, bytes: bytes.into_boxed_slice().into() })
}

/// Checks the size of an image, and the memory that its decoder needs besides that for some rows.
fn admit((width, height): (u64, u64), needed_bytes: u64, memory_bytes: u64) -> Result<(), Refusal> {
    match (width * height, needed_bytes.saturating_add(width * ROW_BYTES)) {
        (0, _) => Err(Refusal::NotAnImage),
        (pixels, _) if pixels > PIXELS_MAX => Err(Refusal::TooLarge),
        (_, needed) if needed > memory_bytes => Err(Refusal::NeedsMemory(needed)),
        _ => Ok(()),
    }
}

fn decode_jpeg(file: &[u8], memory_bytes: u64) -> Result<(DynamicImage, Orientation), Refusal> {
    let side_max = u16::MAX.into();
    let options = DecoderOptions::default().set_strict_mode(false).set_max_width(side_max).set_max_height(side_max);
    let mut header = JpegDecoder::new_with_options(ZCursor::new(file), options);
    header.decode_headers().map_err(|_| Refusal::NotAnImage)?;
    let (width, height) = header.dimensions().ok_or(Refusal::NotAnImage)?;
    let scales = [JpegScale::Eighth, JpegScale::Quarter, JpegScale::Half];
    let scale = scales.into_iter().find(|scale| width.max(height) / scale.denominator() >= SIDE_PIXELS_MAX as usize);
    let [output_width, output_height] = [width, height].map(|it| it.div_ceil(scale.map_or(1, JpegScale::denominator)));
    // A pixel has 3 bytes of output, and up to 4 samples of 2 bytes.
    let mut needed = 11 * output_width * output_height;
    if header.buffers_all_coefficients() != Some(false) {
        let planes = header.raw_output().layout();
        let samples = planes.map_or(4 * width * height, |planes| planes.iter().map(|plane| plane.byte_size).sum());
        needed += 2 * samples + samples / 8;
    }
    admit((width as u64, height as u64), needed as u64, memory_bytes)?;
    let orientation = header.exif().and_then(|exif| Orientation::from_exif_chunk(exif));
    let is_gray = header.input_colorspace() == Some(ColorSpace::Luma);
    drop(header);
    let options = options.jpeg_set_out_colorspace(if is_gray { ColorSpace::Luma } else { ColorSpace::RGB });
    let decoded = JpegDecoder::new_with_options(ZCursor::new(file), options.jpeg_set_scale(scale)).decode();
    let (pixels, width, height) =
        (decoded.map_err(|_| Refusal::NotAnImage)?, output_width as u32, output_height as u32);
    let image = match is_gray {
        true => ImageBuffer::from_raw(width, height, pixels).map(DynamicImage::ImageLuma8),
        false => ImageBuffer::from_raw(width, height, pixels).map(DynamicImage::ImageRgb8),
    };
    Ok((image.ok_or(Refusal::NotAnImage)?, orientation.unwrap_or(Orientation::NoTransforms)))
}

fn decode(file: &[u8], format: ImageFormat, memory_bytes: u64) -> Result<(DynamicImage, Orientation), Refusal> {
    let limit = |bytes| {
        let mut limits = Limits::no_limits();
        limits.max_alloc = Some(bytes);
        limits
    };
    let mut reader = ImageReader::with_format(Cursor::new(file), format);
    reader.limits(limit(METADATA_BYTES_MAX.min(memory_bytes)));
    let mut decoder = reader.into_decoder()?;
    let (width, height) = (u64::from(decoder.dimensions().0), u64::from(decoder.dimensions().1));
    let buffer_bytes = match format {
        // The first frame may need its own buffer.
        ImageFormat::Gif => 4 * width * height,
        ImageFormat::WebP => webp_buffer_bytes(file, width * height).ok_or(Refusal::NotAnImage)?,
        _ => METADATA_BYTES_MAX.min(16 * file.len() as u64),
    };
    admit((width, height), decoder.total_bytes().saturating_add(buffer_bytes), memory_bytes)?;
    decoder.set_limits(limit(buffer_bytes))?;
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    Ok((DynamicImage::from_decoder(decoder)?, orientation))
}

/// The memory that the WebP decoder needs besides its output. The decoder has no limit of its own, and trusts the
/// lengths of chunks and the dimensions of a lossy frame. Returns `None` if those are wrong.
fn webp_buffer_bytes(file: &[u8], pixels: u64) -> Option<u64> {
    let (mut rest, mut frame, mut alpha, mut canvas, mut lossless) = (file.get(12..)?, 0, 0, 0, 0);
    while let Some((&[a, b, c, d, length @ ..], after)) = rest.split_first_chunk::<8>() {
        let mut length = u32::from_le_bytes(length) as usize;
        let chunk = after.get(..length)?;
        match &[a, b, c, d] {
            b"VP8 " => {
                let &[.., w0, w1, h0, h1] = chunk.first_chunk::<10>()?;
                let [width, height] = [[w0, w1], [h0, h1]].map(|side| u64::from(u16::from_le_bytes(side) & 0x3fff));
                frame = (width * height <= pixels).then_some(frame.max(2))?;
            }
            b"VP8L" => (frame, lossless) = (5, lossless.max(length)),
            b"ALPH" => (alpha, lossless) = (5, lossless.max(length)),
            // The chunks of a frame follow its header.
            b"ANMF" => (canvas, length) = (8, 16),
            _ => {}
        }
        rest = after.get(length + length % 2..).unwrap_or_default();
    }
    Some(pixels.saturating_mul(frame + alpha + canvas).saturating_add(TABLE_BYTES * lossless as u64))
}

#[cfg(test)]
mod tests {
    use dbfs_tests::allocated;
    use dbfs_tests::fuzz::{Target, run};
    use image::{GenericImageView, Rgba, RgbaImage};

    use super::*;

    const FORMATS: [ImageFormat; 4] = [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::Gif, ImageFormat::WebP];

    /// An image whose left half is red, and whose right half is blue with the opacity `alpha`.
    fn encode(format: ImageFormat, (width, height): (u32, u32), alpha: u8) -> Vec<u8> {
        let color = |x, _| Rgba(if x < width / 2 { [255, 0, 0, 255] } else { [0, 0, 255, alpha] });
        let (image, mut file) = (DynamicImage::from(RgbaImage::from_fn(width, height, color)), Vec::new());
        let image = if format == ImageFormat::Jpeg { image.to_rgb8().into() } else { image };
        image.write_to(Cursor::new(&mut file), format).unwrap();
        file
    }

    fn show(file: &[u8]) -> (&'static str, DynamicImage) {
        let thumbnail = render(file, 16 << 20).unwrap();
        (thumbnail.media_type, image::load_from_memory(&thumbnail.bytes).unwrap())
    }

    #[test]
    fn every_format_is_reduced_and_keeps_its_transparency() {
        for format in FORMATS {
            for (size, expected) in [((640, 200), (320, 100)), ((30, 20), (30, 20)), ((1, 3000), (1, 320))] {
                let (media_type, image) = show(&encode(format, size, 255));
                assert_eq!((media_type, image.dimensions()), ("image/jpeg", expected), "{format:?}");
            }
            let (_, image) = show(&encode(format, (400, 10), 0));
            assert_eq!(image.get_pixel(300, 1).0[3], if format == ImageFormat::Jpeg { 255 } else { 0 });
        }
    }

    #[test]
    fn exif_orientation_is_applied() {
        let mut file = encode(ImageFormat::Jpeg, (640, 320), 255);
        let clockwise = b"\xff\xe1\0\x22Exif\0\0MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";
        file.splice(2..2, *clockwise);
        let (_, image) = show(&file);
        assert_eq!(image.dimensions(), (160, 320));
        assert!(image.get_pixel(80, 10).0[0] > 200 && image.get_pixel(80, 310).0[2] > 200);
    }

    #[test]
    fn decoders_stay_within_the_memory_that_they_ask_for() {
        for format in FORMATS {
            let file = encode(format, (2600, 400), 255);
            let Err(Refusal::NeedsMemory(needed)) = render(&file, 100_000) else { panic!("{format:?}") };
            let before = allocated();
            render(&file, needed).unwrap();
            assert!((allocated() - before) as u64 <= needed + (1 << 20), "{format:?}");
        }
    }

    #[test]
    fn size_is_checked_from_the_header() {
        let with_size = |width: u16, height: u16| {
            let mut file = encode(ImageFormat::Jpeg, (8, 8), 255);
            let frame = file.windows(2).position(|marker| marker == b"\xff\xc0").unwrap();
            file.splice(frame + 5..frame + 9, [height.to_be_bytes(), width.to_be_bytes()].concat());
            render(&file, 0).err().unwrap()
        };
        assert!(matches!(with_size(8192, 6144), Refusal::NeedsMemory(bytes) if bytes < 16 << 20));
        assert_eq!(with_size(60_000, 60_000), Refusal::TooLarge);
        let lossy =
            |side: u8| [b"RIFF\0\0\0\0WEBPVP8 \x0a\0\0\0\0\0\0\x9d\x01\x2a".as_slice(), &[side, 0, side, 0]].concat();
        assert_eq!([10, 11].map(|side| webp_buffer_bytes(&lossy(side), 100)), [Some(200), None]);
        assert_eq!(webp_buffer_bytes(b"RIFF\0\0\0\0WEBPVP8L\x02\0\0\0..", 1), Some(5 + 2 * TABLE_BYTES));
        assert_eq!(render(b"<svg/>", 1 << 20).err(), Some(Refusal::NotAnImage));
    }

    #[test]
    fn fuzz_images() {
        let examples = FORMATS.map(|format| encode(format, (12, 9), 0));
        run(&[Target::parser("image", examples, |file| render(file, 200_000).is_ok())]);
    }
}
