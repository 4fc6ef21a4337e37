#!/bin/sh
# Makes certificates and key stores in the current folder, for the server at the address $1.
set -eu
keytool="keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt"
new() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -utf8 -keyout "$name.key" -out "$name.crt" "$@"
    cat "$name.key" "$name.crt" >"$name.pem"
}
leaf() { new "$@" -addext basicConstraints=CA:FALSE; }
pkcs12() { openssl pkcs12 -export -passout pass:secret "$@"; }

new ca -subj /CN=ca
new middle -subj /CN=middle -CA ca.crt -CAkey ca.key
leaf server -subj /CN=server -addext "subjectAltName=IP:$1" -CA middle.crt -CAkey middle.key
leaf admin -subj /O=Example/CN=admin -CA ca.crt -CAkey ca.key
leaf odd -subj '/DC=org/O=Müller, "A" <b>;#=/OU=x+UID=y/CN= a b /emailAddress=a@b' -CA ca.crt -CAkey ca.key
leaf namesake -subj /CN=ca
leaf stranger -subj /O=Example/CN=admin

pkcs12 -in server.pem -certfile middle.crt -out server.p12
pkcs12 -in server.pem -legacy -out legacy.p12
pkcs12 -in ca.crt -nokeys -out bare.p12
openssl pkcs8 -topk8 -in server.key -passout pass:secret | cat server.crt - >aes.pem
openssl pkcs8 -topk8 -in server.key -passout pass:secret -v1 PBE-SHA1-3DES | cat - server.crt >des.pem
openssl pkcs8 -topk8 -in server.key -passout pass:secret -v2 des3 | cat - server.crt >des2.pem
openssl ec -in server.key -no_public | cat - server.crt >private.pem
openssl ec -in admin.key -no_public | cat - server.crt >mismatch.pem
$keytool -importkeystore -srckeystore server.p12 -srcstorepass secret \
    -destkeystore server.jks -deststoretype JKS -deststorepass secret
$keytool -importcert -file ca.crt -keystore trust.p12 -storepass secret
if [ "$2" = all ]; then
    $keytool -importcert -file ca.crt -keystore trust.jks -storetype JKS -storepass 'secr€t'
    $keytool -genkeypair -keyalg EC -groupname secp384r1 -dname CN=own -keystore misnamed.jks -storepass secret
    $keytool -genkeypair -keyalg RSA -keysize 2048 -dname CN=rsa -keystore rsa.jks -storetype JKS -storepass secret -keypass secret
fi
