use super::*;
use crate::error::KeyProblem;

fn key(byte: u8) -> EncryptionKey {
    EncryptionKey::from([byte; 32])
}

/// Returns the start of a large file whose copies have these keys of the user, and the head with the key of the file.
fn start_with(first: u8, second: u8) -> (Vec<u8>, Head) {
    let head = Head::random(&key(first)).expect("the system has random bytes");
    let mut start = head.encode_copy().expect("the system has random bytes");
    let changed =
        Head::read(&start, &key(second).previous_key(key(first)).into()).ok().flatten().expect("the previous key fits");
    start.resize(HEAD_COPIES_AT[1], 0);
    start.extend(changed.encode_copy().expect("the system has random bytes"));
    (start, head)
}

fn sealed(cipher: &Cipher, associated: &[u8]) -> Vec<u8> {
    let mut sealed = Vec::new();
    cipher.seal(associated, b"text", &mut sealed).expect("the system has random bytes");
    sealed
}

#[test]
fn a_sealed_text_has_its_own_nonce_and_opens_only_unchanged() {
    let cipher = Cipher::new([1; 32]);
    let sealed_text = sealed(&cipher, b"a");
    assert_ne!(sealed_text[..24], sealed(&cipher, b"a")[..24]);
    assert_eq!(cipher.open(b"a", &mut sealed_text.clone()), Some(&b"text"[..]));
    assert_eq!(cipher.open(b"b", &mut sealed_text.clone()), None);

    for at in 0..sealed_text.len() {
        let mut changed = sealed_text.clone();
        changed[at] ^= 1;
        assert_eq!(cipher.open(b"a", &mut changed), None, "byte {at}");
    }
}

#[test]
fn no_changed_byte_of_a_head_looks_like_another_key_or_loses_the_file() {
    let (start, head) = start_with(1, 1);
    assert!(Head::read(&start, &key(1).into()).unwrap().unwrap().is_current);

    for at in (0..head::COPY_BYTES).flat_map(|at| HEAD_COPIES_AT.map(|copy| copy + at)) {
        let mut changed = start.clone();
        changed[at] ^= 1;
        let read = Head::read(&changed, &key(1).into()).unwrap().unwrap();
        assert!(!read.is_current && read.cipher.open(b"", &mut sealed(&head.cipher, b"")).is_some(), "byte {at}");
        assert_eq!(Head::read(&changed, &key(2).into()).unwrap_err(), KeyProblem::Wrong);
        assert_eq!(Head::read(&changed, &Encryption::OFF).unwrap_err(), KeyProblem::Missing);
    }
}

#[test]
fn a_half_changed_head_opens_with_either_key() {
    let (start, head) = start_with(1, 2);
    for byte in [1, 2] {
        let read = Head::read(&start, &key(byte).into()).unwrap().unwrap();
        assert!(!read.is_current && read.cipher.open(b"", &mut sealed(&head.cipher, b"")).is_some());
    }
}

#[test]
fn a_plain_snapshot_that_contains_a_head_stays_plain() {
    let (mut start, _) = start_with(1, 1);
    start[..8].copy_from_slice(b"netasnap");
    assert_eq!(Form::of_large_file(&start), Form::Plain);
    assert_eq!(Head::read(&start, &key(1).into()).unwrap_err(), KeyProblem::NotEncrypted);
}

#[test]
fn a_small_file_tells_damage_from_a_wrong_key() {
    let file = SmallFile::encode(b"contents", &key(1).into()).unwrap();
    let decode = |encryption: Encryption| SmallFile::decode(file.clone(), &encryption);
    let decrypted = |is_current| Ok(SmallFile::Decrypted { contents: b"contents".to_vec(), is_current });
    assert_eq!(decode(key(1).into()), decrypted(true));
    assert_eq!(decode(key(2).previous_key(key(1)).into()), decrypted(false));
    assert_eq!(decode(key(3).previous_key(key(1)).previous_key(key(2)).into()), decrypted(false));
    assert_eq!(decode(key(3).previous_key(key(2).previous_key(key(1))).into()), decrypted(false));
    assert_eq!(decode(key(2).into()), Err(KeyProblem::Wrong));
    assert_eq!(decode(Encryption::OFF), Err(KeyProblem::Missing));

    for at in 0..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 1;
        assert_eq!(SmallFile::decode(changed, &key(1).into()), Ok(SmallFile::Damaged), "byte {at}");
    }
}

#[test]
fn a_key_file_has_digits_or_random_bytes_and_no_error_shows_them() {
    let directory = tempfile::tempdir().unwrap();
    let read = |contents: &[u8]| {
        std::fs::write(directory.path().join("key"), contents).unwrap();
        EncryptionKey::read_file(directory.path().join("key"))
    };

    let file = SmallFile::encode(b"", &key(0xab).into()).unwrap();
    for contents in [[0xab; 32].to_vec(), "aB".repeat(32).into(), format!("{}\r\n", "ab".repeat(32)).into()] {
        assert!(SmallFile::decode(file.clone(), &read(&contents).unwrap().into()).is_ok());
    }
    for contents in [String::new(), "abab".repeat(8), "abab".repeat(17), "abab".repeat(15) + "+a-b"] {
        let message = read(contents.as_bytes()).unwrap_err().to_string();
        assert!(message.contains("64 hexadecimal digits") && !message.contains("abab"), "{message}");
    }
    assert!(!EncryptionKey::read_file("ab".repeat(32)).unwrap_err().to_string().contains("abab"));
}
