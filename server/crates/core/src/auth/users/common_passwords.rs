//! Rejects common passwords of twelve or more characters.

/// Words that make a common password when only digits and symbols surround them (`Password2024!`).
const COMMON_WORDS: &[&str] = &[
    "password",
    "passwort",
    "passw0rd",
    "motdepasse",
    "contrasena",
    "wachtwoord",
    "welcome",
    "willkommen",
    "letmein",
    "changeme",
    "default",
    "secret",
    "geheim",
    "admin",
    "administrator",
    "root",
    "superuser",
    "sysadmin",
    "operator",
    "qwerty",
    "qwertz",
    "azerty",
    "qwertyuiop",
    "qwertzuiop",
    "azertyuiop",
    "asdfgh",
    "asdfghjkl",
    "zxcvbn",
    "zxcvbnm",
    "yxcvbnm",
    "iloveyou",
    "sunshine",
    "princess",
    "football",
    "baseball",
    "basketball",
    "superman",
    "batman",
    "dragon",
    "monkey",
    "shadow",
    "master",
    "michael",
    "jennifer",
    "jordan",
    "hunter",
    "trustno",
    "starwars",
    "pokemon",
    "computer",
    "internet",
    "whatever",
    "freedom",
    "liverpool",
    "chelsea",
    "arsenal",
    "barcelona",
    "realmadrid",
    "juventus",
    "spring",
    "summer",
    "autumn",
    "winter",
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
    "monday",
    "friday",
    "sunday",
    "test",
    "testing",
    "tester",
    "demo",
    "guest",
    "user",
    "login",
    "access",
    "server",
    "database",
    "postgres",
    "patroni",
    "kubernetes",
    "docker",
    "openstack",
    "etcd",
    "etcdadmin",
    "cluster",
    "console",
    "cisco",
    "oracle",
    "vmware",
    "ubuntu",
    "debian",
    "redhat",
    "centos",
    "linux",
    "windows",
    "company",
    "temporary",
    "temp",
    "initial",
];

/// Well-known passwords and phrases, in lowercase and with only letters and digits.
const COMMON_PASSWORDS: &[&str] = &[
    "1q2w3e4r5t6y",
    "1q2w3e4r5t6y7u",
    "1qaz2wsx3edc",
    "1qaz2wsx3edc4rfv",
    "qazwsxedcrfv",
    "qazwsxedc123",
    "q1w2e3r4t5y6",
    "zaq12wsxcde3",
    "zaq1xsw2cde3",
    "1a2b3c4d5e6f",
    "a1b2c3d4e5f6",
    "a1s2d3f4g5h6",
    "asdfqwerzxcv",
    "qweasdzxc123",
    "qweasdzxcrfv",
    "123qweasdzxc",
    "qwe123asd456",
    "qwertyasdfgh",
    "qwertyqwerty",
    "asdfghjklzxc",
    "correcthorsebatterystaple",
    "correcthorse",
    "correcthorsebattery",
    "iloveyouforever",
    "iloveyousomuch",
    "iloveyoubaby",
    "letmeinplease",
    "letmeinletmein",
    "passwordpassword",
    "mypassword",
    "mypassword123",
    "mynewpassword",
    "thisismypassword",
    "thisisapassword",
    "thisisasecret",
    "newpassword",
    "newpassword1",
    "strongpassword",
    "securepassword",
    "supersecret",
    "supersecretpassword",
    "topsecretpassword",
    "secretpassword",
    "passwordsecret",
    "nopasswordneeded",
    "idontknow123",
    "idontremember",
    "ihatepasswords",
    "ihatemyself1",
    "whatismypassword",
    "forgotpassword",
    "rememberthis",
    "rememberme123",
    "trustnoone123",
    "opensesame123",
    "opensesameopen",
    "abracadabra1",
    "abracadabra123",
    "supercalifragilistic",
    "supercalifragilisticexpialidocious",
    "thequickbrownfox",
    "thequickbrownfoxjumps",
    "loremipsumdolor",
    "loremipsumdolorsitamet",
    "maytheforcebewithyou",
    "winteriscoming",
    "youshallnotpass",
    "hakunamatata1",
    "hakunamatata",
    "neverwinternights",
    "lordoftherings",
    "harrypotter123",
    "gameofthrones",
    "leagueoflegends",
    "worldofwarcraft",
    "counterstrike",
    "grandtheftauto",
    "callofduty123",
    "manchesterunited",
    "manchestercity",
    "liverpoolfc123",
    "realmadrid123",
    "redhotchilipeppers",
    "linkinpark123",
    "backstreetboys",
    "onedirection1",
    "justinbieber",
    "taylorswift13",
    "christopher1",
    "elizabeth123",
    "jesuschrist1",
    "jesusislord1",
    "godisgreat123",
    "praisethelord",
    "america12345",
    "california123",
    "newyorkcity1",
    "deutschland1",
    "deutschland123",
    "administrator1",
    "administratorpassword",
    "adminadminadmin",
    "adminpassword",
    "rootpassword",
    "toorroottoor",
    "rootrootroot",
    "rootroottoor",
    "testtesttest",
    "testpassword",
    "guestpassword",
    "userpassword",
    "defaultpassword",
    "changeitchangeit",
    "changemechangeme",
    "changemenow123",
    "pleasechangeme",
    "welcometohell",
    "welcomewelcome",
    "welcometothejungle",
    "letmeinnow123",
    "p4ssw0rdp4ssw0rd",
    "zxcvbnmasdfghjkl",
    "asdfghjklqwertyuiop",
    "poiuytrewqlkj",
    "mnbvcxzlkjhgf",
    "qpwoeirutyal",
    "alskdjfhgqpwo",
    "google123456",
    "facebook1234",
    "samsunggalaxy",
    "microsoft123",
    "windowsxp123",
    "linuxlinuxlinux",
    "kubernetes123",
    "postgrespassword",
    "postgrespostgres",
    "etcdpassword",
    "etcdetcdetcd",
    "databasepassword",
    "serverpassword",
];

const CHARACTER_SEQUENCES: &[&str] = &[
    "012345678901234567890123456789",
    "abcdefghijklmnopqrstuvwxyz",
    "qwertyuiopasdfghjklzxcvbnm",
    "qwertzuiopasdfghjklyxcvbnm",
    "azertyuiopqsdfghjklmwxcvbn",
    "1234567890qwertyuiop",
    "1234567890abcdefghij",
];

/// Rejects an easily guessed password for the user `name`. The error is a message for the form field.
pub(crate) fn check(name: &str, password: &str) -> Result<(), String> {
    let lowercase = password.to_lowercase();
    let alphanumeric: String = lowercase.chars().filter(|c| c.is_alphanumeric()).collect();
    if alphanumeric.contains("quorate") {
        return Err("The password must not contain the product name".into());
    }
    let user_name = name.to_lowercase();
    if user_name.chars().count() >= 3 && lowercase.contains(&user_name) {
        return Err("The password must not contain your user name".into());
    }
    let decoded = decode_leetspeak(&lowercase);
    // Digits and symbols at the start or end are padding ("2024!"). In the middle, they replace letters ("p@ssw0rd").
    let unpadded = decode_leetspeak(lowercase.trim_matches(|c: char| !c.is_alphabetic()));
    let stems = [alphanumeric.trim_matches(|c: char| c.is_ascii_digit()), unpadded.as_str()];
    let is_listed = |word: &str| COMMON_WORDS.contains(&word) || COMMON_PASSWORDS.contains(&word);
    let common = is_listed(&alphanumeric)
        || is_listed(&decoded)
        || stems
            .iter()
            .any(|word| is_listed(word) || repeated_unit(word).is_some_and(|unit| COMMON_WORDS.contains(&unit)));
    if common {
        return Err("This password is too common; choose another, such as four unrelated words".into());
    }
    if lowercase.chars().collect::<std::collections::HashSet<_>>().len() < 5 || repeated_unit(&lowercase).is_some() {
        return Err("This password is too repetitive; choose another, such as four unrelated words".into());
    }
    if is_sequence(&alphanumeric) {
        return Err(
            "This password is a keyboard or alphabet sequence; choose another, such as four unrelated words".into()
        );
    }
    Ok(())
}

fn decode_leetspeak(text: &str) -> String {
    let letter = |c| match c {
        '0' => 'o',
        '1' | '!' => 'i',
        '3' | '€' => 'e',
        '4' | '@' => 'a',
        '5' | '$' => 's',
        '7' => 't',
        c => c,
    };
    text.chars().map(letter).filter(|c| c.is_alphanumeric()).collect()
}

/// Returns the shortest substring that `text` is a repetition of, if any.
fn repeated_unit(text: &str) -> Option<&str> {
    (1..=text.len() / 2)
        .filter(|n| text.len().is_multiple_of(*n) && text.is_char_boundary(*n))
        .map(|n| &text[..n])
        .find(|unit| unit.repeat(text.len() / unit.len()) == text)
}

fn is_sequence(text: &str) -> bool {
    let backwards: String = text.chars().rev().collect();
    text.len() >= 6
        && CHARACTER_SEQUENCES.iter().any(|sequence| sequence.contains(text) || sequence.contains(&backwards))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_common_passwords() {
        for bad in [
            "Password1234!",
            "P@ssw0rd-2024",
            "1q2w3e4r5t6y",
            "aaaaaaaaaaaaa",
            "abcabcabcabc",
            "123456789012",
            "qwertyuiopas",
            "Correct horse battery staple",
            "adminadmin123",
            "Summer2026!!!",
            "zyxwvutsrqponm",
            "ilovemyquorate",
            "Welcome12345",
            "administrator",
            "0987654321098",
        ] {
            assert!(check("otto", bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn rejects_a_password_containing_the_user_name_and_accepts_passphrases() {
        assert!(check("anna", "my-Anna-tide-lamp").is_err());
        for good in ["tide lamp orbit fig", "kX9#vT2m!qLz", "summer rain on glass roofs", "a2 is a short name ok"] {
            assert_eq!(check("a2b", good), Ok(()), "{good}");
        }
    }
}
