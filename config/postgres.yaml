# Several replicas of the proxy, which keep their marks in PostgreSQL. All use this same file.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /jobs/{job:int}/**

# Replicas must reach each other here. Give each its own address, as in FENCING_PROXY_ADVERTISE=10.0.0.11.
listen: 0.0.0.0:8080

store:
  type: postgres

  # With several hosts, the primary is used. Missing values come from PGHOST, PGUSER and so on, as in psql.
  # The service file, ~/.pgpass and the files in ~/.postgresql apply too. The differences from psql are:
  # - All hosts are tried at once. The default host is localhost, and the default user is $USER.
  # - GSSAPI and OAuth logins are not supported. Channel binding is used only if channel_binding is set.
  # - sslmode=allow acts as prefer, and verify-full without a root certificate uses Node's CAs. A named
  #   certificate file must exist.
  # - An unsupported parameter is an error if it selects or protects the database, and otherwise a warning.
  # Name the database in the path. With ?dbname= or a similar setting, the proxy also reads the database that the
  # URL would select without it, and refuses writes if that may hold its marks.
  url: postgres://fence@db1,db2/fence

  # Read for each new connection, so the password can change.
  passwordFile: /run/secrets/db-password

  # The directory of a mounted Secret, such as CloudNativePG's. It replaces url and passwordFile. Its files are
  # uri (or host, port, dbname and username) and password. If it has ca.crt, or tls.crt and tls.key, they are
  # used for TLS. A file that is named after a parameter, such as sslmode, sets it, unless uri does.
  # secret: /run/secrets/db

  # Holds the tables. One schema is one fence, so give each API its own. They may share a database.
  # Only roles that may change marks can read the key that seals lease tokens. Any other role must give pg_dump
  # --enable-row-security, and its dump lacks the key. New tables get the owner and the grants of the table marks.
  schema: fencing

  # Encrypts the connection, and checks the server's certificate. All keys may be left out. If the server
  # has no certificate that can be checked, remove `tls`. With your own CA and an sslmode below verify-full,
  # the certificate is checked, but its host name is not.
  tls:
    ca: /run/secrets/ca.crt
    # cert: /run/secrets/tls.crt
    # key: /run/secrets/tls.key
    # serverName: db.example.com

  # A replica that cannot reach the store for this long refuses writes until it can.
  sessionTtl: 5s

  # Accepts a server that reports fsync = off. Only for services that are durable by other means.
  assumeDurable: false

  # "fencing-proxy store init" creates the store, once. full.yaml explains these two other ways.
  # create: false
  # createUntil: 2027-01-31T18:00:00Z
