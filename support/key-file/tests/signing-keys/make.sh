#!/bin/sh
# Makes the files of this folder with OpenSSL 3.4 or later, Java 17 and OpenSSH. The keys are only for tests.
# All files named KEY.* hold the same key, and KEY.spki is its public key. Their password is "tiger".
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.der ./*.p12 ./*.spki ./*.jks

new() { out=$1; shift; openssl genpkey -quiet -out "$out.pem" -algorithm "$@"; }
for bits in 1024 2048 3072 4096; do new rsa$bits RSA -pkeyopt rsa_keygen_bits:$bits; done
for bits in 256 384 521; do new p$bits EC -pkeyopt ec_paramgen_curve:P-$bits; done
new ed25519 ED25519
new ed448 ED448
new exponent3 RSA -pkeyopt rsa_keygen_pubexp:3
openssl ecparam -name secp256k1 -genkey -out secp256k1.pem
for key in rsa2048 rsa3072 rsa4096 p256 p384 secp256k1 ed25519; do
    openssl pkey -in $key.pem -pubout -outform der -out $key.spki
done
openssl req -x509 -key p384.pem -subj /CN=CA -out issuer.pem
openssl req -x509 -key rsa2048.pem -subj /CN=Signer -CA issuer.pem -CAkey p384.pem -out certificate.pem

openssl rsa -in rsa2048.pem -traditional -out rsa2048.pkcs1.pem
openssl ec -in p256.pem -no_public -outform der -out p256.bare.der
openssl ec -in p256.pem -conv_form compressed -out p256.compressed.pem
openssl ec -in p256.pem -aes256 -passout pass:tiger -out traditional.pem
for cipher in aes128 aes192 des3 des; do
    openssl ec -provider default -provider legacy -in p256.pem -$cipher -passout pass:tiger -out traditional-$cipher.pem
done
pkcs8() { openssl pkcs8 -topk8 -in p256.pem -passout pass:tiger -out "$@"; }
pkcs8 p256.aes.der -outform der -iter 2
pkcs8 p256.des.pem -v2 des3 -v2prf hmacWithSHA1
pkcs8 scrypt.pem -scrypt
pkcs8 slow.pem -iter 10000001

pkcs12() { openssl pkcs12 -export -inkey rsa2048.pem -in certificate.pem -certfile issuer.pem -passout pass:tiger -out "$@"; }
pkcs12 rsa2048.p12
# With the attributes that Windows adds.
pkcs12 rsa2048.legacy.p12 -legacy -keysig -LMK -CSP "Microsoft Enhanced Cryptographic Provider v1.0"
pkcs12 unicode.p12 -legacy -keypbe aes-128-cbc -macalg sha512 -passout pass:tïger虎
pkcs12 pbmac1.p12 -pbmac1_pbkdf2 -passout pass:tïger虎
pkcs12 pbmac1-sha512.p12 -pbmac1_pbkdf2 -pbmac1_pbkdf2_md sha384 -macalg sha512
# As OpenSSL 1.0.2 encoded the password "tïger".
pkcs12 bytewise.p12 -legacy -passout pass:tÃ¯ger
pkcs12 open.p12 -legacy -nomaciter -passout pass:
openssl pkcs12 -export -inkey p384.pem -in issuer.pem -legacy -iter 2 -nomac -keypbe NONE -certpbe PBE-SHA1-RC2-40 \
    -passout pass:tiger -out p384.no-mac.p12

# keytool needs a longer password.
convert() { keytool -importkeystore -srckeystore rsa2048.p12 -srcstorepass tiger -srcalias 1 -deststorepass tigers -destkeypass tigers "$@"; }
convert -destkeystore java.p12
convert -destkeystore java.jks -deststoretype jks
cp java.p12 two.p12
keytool -genkeypair -keystore two.p12 -storepass tigers -keyalg EC -dname CN=Other
ssh-keygen -q -t ecdsa -N "" -C "" -f openssh.pem
rm openssh.pem.pub
