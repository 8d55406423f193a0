quorate {
  seal {
    recipient  = ["age1x"]
    passphrase = true
    recipients {
    }
  }
  seals {
  }
  required = 1
}
